package plan

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/deploy/projectpath"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// piece is a volume or a path that ties its users to one node.
type piece struct {
	Volume
	users []*draft
	// home is the hostname of the node that has the data or must get it, or empty.
	home string
	// projectNode is set for a path of a project that is on a node.
	projectNode string
	isWritten   bool
	// isPerReplica is set for the anonymous volume of one of several replicas, which may be on different nodes.
	isPerReplica bool
}

// draft is a service of the files, while its data is planned. Its spec is a copy, which gets labels and constraints.
type draft struct {
	*stack.Service
	old *swarm.Service // nil if it is created
}

// planData finds the stack's data, and writes into the wanted services what keeps them with it.
func (p *planner) planData() {
	want := *p.want
	want.Services = nil
	var users []*draft
	for _, s := range p.want.Services {
		service := &draft{Service: new(*s), old: p.existing(s.Spec.Name)}
		service.Spec = clone(s.Spec)
		users, want.Services = append(users, service), append(want.Services, service.Service)
	}
	p.want = &want
	pieces := p.findVolumes(users)
	if p.have.LikeCompose {
		for _, service := range users {
			p.addDataLabels(service)
			p.warnOfLeftData(service)
		}
		pieces = append(pieces, p.findPaths(users)...)
		for _, g := range groupsOf(pieces) {
			p.settle(g)
		}
		for _, service := range users {
			p.leaveToAdmin(service)
		}
	}
	for _, d := range pieces {
		others := slices.DeleteFunc(slices.Clone(d.Services), func(name string) bool { return p.have.Deployed[name].Name != "" })
		if len(others) > 0 && d.isWritten && d.hasNewUser() {
			p.warn("%s is in use outside this stack, by %s; if that is a database, remove it first", d.Name, words.List(others))
		}
		d.Services = nil
		for _, service := range d.users {
			d.Services = append(d.Services, service.Spec.Name)
		}
		p.Volumes = append(p.Volumes, d.Volume)
	}
}

// findVolumes returns the local volumes of the files, and the anonymous ones that the swarm keeps for their services.
func (p *planner) findVolumes(users []*draft) (pieces []*piece) {
	for _, v := range p.want.Volumes {
		if !v.Local {
			continue
		}
		if !p.have.Skep && len(v.Services) > 1 && p.have.Nodes > 1 {
			p.warn("volume %s is a directory of one node: %s share its data only if constraints keep them on that node",
				v.Name, words.List(v.Services))
		}
		if p.have.Volumes == nil {
			p.warn("volume %s: Docker's swarm mode starts a task on another node with an empty one", v.Name)
			continue
		}
		d := p.newPiece(v.Name)
		if v.External && len(d.Nodes) == 0 {
			p.refuse("volume %s is external, but no node has it", v.Name)
		}
		if d.Upload = v.Upload; v.Upload != nil {
			d.Path = v.Upload.Key.String()
		}
		for _, service := range users {
			isBound := func(m localvolume.Mount) bool { return m.Name == v.Name && m.Bound }
			if slices.ContainsFunc(p.mountsOf(service), isBound) && (service.waits() || v.Upload != nil) {
				d.users = append(d.users, service)
			}
		}
		pieces = append(pieces, d)
	}
	for _, name := range slices.Sorted(maps.Keys(p.have.Volumes)) {
		d := p.newPiece(name)
		for _, service := range users {
			if d.Target == "" || !slices.Contains(d.Services, service.Spec.Name) {
				continue
			}
			s := p.storedService(service.Spec)
			isAtTarget := func(m mount.Mount) bool { return path.Clean(m.Target) == d.Target }
			isListed := slices.ContainsFunc(service.Spec.TaskTemplate.ContainerSpec.Mounts, isAtTarget)
			switch {
			case localvolume.IsCovered(s.GetSpec().GetTask(), d.Target):
				p.warn("service %s no longer gets the files of the anonymous volume %s; they stay there", service.Spec.Name, d.Title())
			case !isListed && slices.ContainsFunc(service.oldMounts(), isAtTarget):
				p.warn("service %s keeps the files of %s only if its image declares that volume", service.Spec.Name, d.Title())
			case service.waits():
				d.users, d.isPerReplica = []*draft{service}, !localvolume.HasOneReplica(s)
				pieces = append(pieces, d)
			}
		}
	}
	return pieces
}

func (p *planner) newPiece(name string) *piece {
	d := &piece{Volume: p.have.Volumes[name]}
	if d.Name = name; len(d.Nodes) == 1 && d.State != localvolume.GivenUp {
		d.home = d.Nodes[0]
	}
	return d
}

func (p *planner) storedService(spec swarm.ServiceSpec) *swarmv1.Service {
	stored, _ := p.stored(spec) // planService reports the error
	return &swarmv1.Service{Spec: stored}
}

func (p *planner) mountsOf(service *draft) []localvolume.Mount {
	s := p.storedService(service.Spec)
	return localvolume.MountsOfSlot(s, localvolume.FirstSlot(s))
}

func (service *draft) waits() bool {
	return service.Spec.Labels[skeplabel.VolumePolicy] != string(skeplabel.VolumeLeave)
}

func (service *draft) isGlobal() bool {
	return service.Spec.Mode.Global != nil || service.Spec.Mode.GlobalJob != nil
}

// oldMounts returns the mounts of the deployed service.
func (service *draft) oldMounts() []mount.Mount {
	if service.old == nil || service.old.Spec.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	return service.old.Spec.TaskTemplate.ContainerSpec.Mounts
}

// had reports whether the deployed service mounts a volume or a path.
func (service *draft) had(source string) bool {
	return slices.ContainsFunc(service.oldMounts(), hasSource(source))
}

func hasSource(source string) func(mount.Mount) bool {
	return func(m mount.Mount) bool { return path.Clean(m.Source) == path.Clean(source) }
}

// addDataLabels gives the directories of a service a home, and keeps its replicas together. The files have priority.
func (p *planner) addDataLabels(service *draft) {
	labels := service.Spec.Labels
	for _, m := range p.mountsOf(service) {
		if !m.Writes || !m.Bound || localvolume.IsOfSystem(m.Name) {
			continue
		}
		if localvolume.IsDirectory(m.Name) {
			labels[skeplabel.VolumePolicy] = cmp.Or(labels[skeplabel.VolumePolicy], string(skeplabel.VolumeWait))
		}
		if !m.Exclusive && service.waits() && !p.isSpread(service) {
			labels[skeplabel.SharedData] = cmp.Or(labels[skeplabel.SharedData], "true")
		}
	}
}

// leaveToAdmin adds no label to a service of an earlier release that the user may not change. That would refuse a deploy
// in which the service stays as it is.
func (p *planner) leaveToAdmin(service *draft) {
	isEarlier := service.old != nil && service.old.Spec.Labels[skeplabel.Compose] == ""
	if !isEarlier || p.have.User.IsAdmin() || p.checkSpec(service.old.Spec, p.facts()) == nil {
		return
	}
	for _, label := range []string{skeplabel.Compose, skeplabel.VolumePolicy, skeplabel.SharedData, projectpath.Label} {
		if service.old.Spec.Labels[label] == "" {
			delete(service.Spec.Labels, label)
		}
	}
	p.warn("service %s does not keep its directories and anonymous volumes until an admin deploys the stack", service.Spec.Name)
}

// isSpread reports whether the files ask for replicas on several nodes, or replicas have data of their own there already.
func (p *planner) isSpread(service *draft) bool {
	placement := service.Spec.TaskTemplate.Placement
	if placement.MaxReplicas > 0 || len(placement.Preferences) > 0 || hasHostPort(service.Spec) {
		return true
	}
	if service.old == nil || service.old.Spec.Labels[skeplabel.SharedData] == "true" {
		return false
	}
	return slices.ContainsFunc(p.mountsOf(service), func(m localvolume.Mount) bool {
		return m.Writes && len(p.nodesThatRan(service, m.Name)) > 1
	})
}

// nodesThatRan returns the nodes on which the replicas of a service have last run with a source, in the order of slots.
func (p *planner) nodesThatRan(service *draft, source string) (hostnames []string) {
	last := map[int]extension.Task{}
	for _, t := range p.have.Tasks {
		hasRun := t.Status.ContainerStatus != nil && t.Status.ContainerStatus.ContainerID != ""
		isOwn := service.old != nil && t.ServiceID == service.old.ID && t.Spec.ContainerSpec != nil
		isNewer := !t.CreatedAt.Before(last[t.Slot].CreatedAt)
		if hasRun && isOwn && isNewer && slices.ContainsFunc(t.Spec.ContainerSpec.Mounts, hasSource(source)) {
			last[t.Slot] = t
		}
	}
	for _, slot := range slices.Sorted(maps.Keys(last)) {
		for _, n := range p.have.NodeList {
			if n.ID == last[slot].NodeID {
				hostnames = appendNew(hostnames, n.Description.Hostname)
			}
		}
	}
	return hostnames
}

// warnOfLeftData warns if a service gets other data at a path in its container.
func (p *planner) warnOfLeftData(service *draft) {
	mounts := service.Spec.TaskTemplate.ContainerSpec.Mounts
	for _, old := range service.oldMounts() {
		isReplaced := slices.ContainsFunc(mounts, func(m mount.Mount) bool { return m.Target == old.Target })
		isKept := slices.ContainsFunc(mounts, func(m mount.Mount) bool { return fullSource(m) == fullSource(old) })
		if old.Source != "" && isReplaced && !isKept {
			p.warn("service %s no longer gets the files of %s in %s; they stay where they are",
				service.Spec.Name, fullSource(old), old.Target)
		}
	}
}

func fullSource(m mount.Mount) string {
	return path.Join(m.Source, cmp.Or(m.VolumeOptions, &mount.VolumeOptions{}).Subpath)
}

// overlap reports whether two absolute paths are the same, or one is in the other.
func overlap(a, b string) bool {
	return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b+"/", a+"/")
}
