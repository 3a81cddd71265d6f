package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// findPaths returns the mounted paths that are data, or belong to the project's node. For any other path, it keeps the
// service away from the nodes that lack it.
func (p *planner) findPaths(users []*draft) (pieces []*piece) {
	var written []string
	for _, service := range users {
		for _, m := range p.mountsOf(service) {
			if m.WritesAtHome() && p.isLocalDirectory(m.Name) {
				written = append(written, m.Name)
			}
		}
	}
	byPath := map[string]*piece{}
	for _, service := range users {
		for _, b := range service.Binds {
			if slices.ContainsFunc(service.oldMounts(), func(m mount.Mount) bool { return hasSource(b.Source)(m) && createsPath(m) }) {
				service.createPath(b.Source) // any change of a mount would restart the service
			}
			touchesData := slices.ContainsFunc(written, func(other string) bool { return overlap(b.Source, other) })
			isData := touchesData && !localvolume.IsOfSystem(b.Source) && service.waits() && !service.isGlobal()
			if !isData && b.Node == "" {
				p.lookFor(service, b)
				continue
			}
			d := cmp.Or(byPath[b.Source], p.newPiece(b.Source))
			d.users, d.projectNode = appendNew(d.users, service), cmp.Or(d.projectNode, b.Node)
			d.isWritten, byPath[b.Source] = slices.Contains(written, b.Source), d
		}
	}
	for _, source := range slices.Sorted(maps.Keys(byPath)) {
		pieces = append(pieces, byPath[source])
	}
	return pieces
}

// isLocalDirectory reports whether a name is a path that no node has as a file or on a network file system.
func (p *planner) isLocalDirectory(name string) bool {
	isOther := func(f volumestatus.Found) bool { return f.Exists && !f.KeepsData }
	return localvolume.IsDirectory(name) && len(p.nodesWhere(name, isOther)) == 0
}

// nodesWhere returns the hostnames of the nodes with a matching answer about a path, sorted.
func (p *planner) nodesWhere(source string, matches func(volumestatus.Found) bool) (hostnames []string) {
	for _, f := range p.have.Paths[source] {
		if matches(f) {
			hostnames = appendNew(hostnames, f.Node.Hostname)
		}
	}
	slices.Sort(hostnames)
	return hostnames
}

func exists(f volumestatus.Found) bool    { return f.Exists }
func hasFiles(f volumestatus.Found) bool  { return f.Exists && !f.Empty }
func isMissing(f volumestatus.Found) bool { return f.Error == "" && !f.Exists }
func isSilent(f volumestatus.Found) bool  { return f.Error != "" && !f.Blind }

// lookFor handles a path of which any node's copy will do. An empty directory counts only if no node has more.
func (p *planner) lookFor(service *draft, b stack.Bind) {
	eligible := hostnamesOf(p.suitableNodes(service))
	having := intersect(eligible, p.nodesWhere(b.Source, hasFiles))
	if len(having) == 0 || localvolume.IsOfSystem(b.Source) {
		having = intersect(eligible, p.nodesWhere(b.Source, exists))
	}
	missing := intersect(eligible, p.nodesWhere(b.Source, isMissing))
	isNew := len(p.nodesThatRan(service, b.Source)) == 0
	if isNew && len(missing) > 0 && (service.isGlobal() || len(having) == 0) {
		p.create(service, b.Source, missing)
		p.warn("%s does not exist on %s; as with Compose, an empty directory is created", b.Source, words.List(missing))
		return
	}
	// A service that runs is kept from no further node, so that it does not move when a directory happens to be empty.
	answering := p.nodesWhere(b.Source, func(f volumestatus.Found) bool { return f.Error == "" })
	for _, node := range eligible {
		exclusion := "node.hostname!=" + node
		mayExclude := service.hadConstraint(exclusion) || (isNew && slices.Contains(answering, node) && !service.isGlobal())
		if mayExclude && !slices.Contains(having, node) {
			service.constrain(exclusion)
			p.note("service %s runs only where %s is: on %s", service.Spec.Name, b.Source, cmp.Or(words.List(having), "no node now"))
		}
	}
}

// create lets the engine create a directory that some nodes lack, unless the files forbid that.
func (p *planner) create(service *draft, source string, nodes []string) {
	if slices.ContainsFunc(service.Binds, func(b stack.Bind) bool { return b.Source == source && !b.MayCreate }) {
		p.refuse("service %s: %s does not exist on %s, and create_host_path is false", service.Spec.Name, source, words.List(nodes))
	}
	service.createPath(source)
}

func createsPath(m mount.Mount) bool { return m.BindOptions != nil && m.BindOptions.CreateMountpoint }

func (service *draft) createPath(source string) {
	mounts := service.Spec.TaskTemplate.ContainerSpec.Mounts
	for i, m := range mounts {
		if hasSource(source)(m) {
			mounts[i].BindOptions = cmp.Or(m.BindOptions, &mount.BindOptions{})
			mounts[i].BindOptions.CreateMountpoint = true
		}
	}
}

func (service *draft) constrain(expression string) {
	placement := service.Spec.TaskTemplate.Placement
	placement.Constraints = appendNew(placement.Constraints, expression)
}

func (service *draft) hadConstraint(expression string) bool {
	return service.old != nil &&
		slices.Contains(cmp.Or(service.old.Spec.TaskTemplate.Placement, &swarm.Placement{}).Constraints, expression)
}

func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return !slices.Contains(b, s) })
}

// locate finds the home of a directory that the swarm has not recorded. It stays empty unless the data decides.
func (p *planner) locate(d *piece, eligible []string) {
	var ran []string
	for _, service := range d.users {
		ran = appendNew(ran, p.nodesThatRan(service, d.Name)...)
	}
	having := p.nodesWhere(d.Name, hasFiles)
	if usable := intersect(having, eligible); len(usable) > 0 {
		having = usable
	}
	switch silent := intersect(eligible, p.nodesWhere(d.Name, isSilent)); {
	case d.State == localvolume.GivenUp, d.State == localvolume.Ambiguous, !d.isWritten:
	case len(ran) > 0: // the managers adopt the node of the first writer
		d.home, d.Nodes = ran[0], ran
		if len(ran) > 1 {
			p.warn("%s has different data on %s, where its tasks run; to end that, stop them, merge the files, "+
				"and run skep volume use %[1]s NODE", d.Name, words.List(ran))
		}
	case len(having) == 1:
		d.home = having[0]
	case slices.Contains(having, p.have.Here.Node):
		d.home = p.have.Here.Node
		p.warn("%s has files on %s; the stack gets those of this machine, %s", d.Name, words.List(having), d.home)
	case len(having) > 1:
		p.refuse("%s has files on %s; choose the current ones: skep volume use %[1]s NODE", d.Name, words.List(having))
	case len(silent) > 0:
		p.refuse("%s may have data on %s, which cannot be asked; wait, or create it on another node and run "+
			"skep volume use %[1]s NODE", d.Name, words.List(silent))
	}
}

// settlePath plans a path on the node that its group has got.
func (p *planner) settlePath(d *piece, node string) {
	i := slices.IndexFunc(p.have.Paths[d.Name], func(f volumestatus.Found) bool {
		return f.Node.Hostname == node && f.Error == ""
	})
	var found volumestatus.Found
	if i >= 0 {
		found = p.have.Paths[d.Name][i]
	}
	isKnown := len(d.Nodes) > 0 && d.State != localvolume.GivenUp
	switch elsewhere := p.nodesWhere(d.Name, hasFiles); {
	case found.Writer != "" && d.isWritten && d.hasNewUser() && d.State != localvolume.Placed:
		p.refuse("the container %s on %s writes to %s; stop it first, as with docker compose down", found.Writer, node, d.Name)
	case isKnown && i >= 0 && !found.Exists && d.hasNewUser():
		p.refuse("%s has vanished from %s; mount its disk, or, if you have deleted it or moved the project, "+
			"run skep volume give-up %[1]s", d.Name, node)
	case isKnown:
	case found.Exists:
		d.Nodes, d.State = []string{node}, ""
		if d.isWritten {
			d.ChosenID = found.Node.ID
		}
	case i < 0 && !d.hasNewUser():
		d.Nodes = []string{node}
	case len(elsewhere) > 0 && d.State != localvolume.GivenUp:
		p.refuse("%s has files on %s, but its services must run on %s; copy it there, or create it there to start empty",
			d.Name, words.List(elsewhere), node)
	default:
		d.Planned = node
		for _, service := range d.users {
			p.create(service, d.Name, []string{node})
		}
	}
}
