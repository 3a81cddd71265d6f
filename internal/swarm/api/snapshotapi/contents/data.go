package contents

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/api/snapshotapi/catalog"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// omission says why a use does not bring its data into a snapshot. The zero value means that it does.
type omission struct {
	reason string
	// remedy says how the data could be saved. It is empty if no data of the stack is missing.
	remedy string
}

// copyOnNode is the copy of a volume or a path that a snapshot gets.
type copyOnNode struct {
	node  localvolume.Node
	token string
}

const (
	remoteRemedy  = "Back it up by other means."
	oneNodeRemedy = "Snapshots save only data that is on one node."
	noDataYet     = "it has no data yet"
)

// usesOf returns the uses of all services of a stack.
func usesOf(v *store.View, stack string) []snapshot.Use {
	var all []snapshot.Use
	for _, s := range Services(v, stack) {
		all = append(all, snapshot.UsesOf(s)...)
	}
	return all
}

// addData decides for each use of the stack whether its data is saved, is left out on purpose, or is a gap.
func (c *Collection) addData(v *store.View, directories []*Directory) error {
	uses := usesOf(v, c.Stack)
	omissions := make([]omission, len(uses))
	saved := map[string]copyOnNode{}
	for i, u := range uses {
		var err error
		if isHomeless(v, u) {
			omissions[i], err = addDirectory(v, saved, u, directories)
		} else {
			omissions[i], err = addHomed(v, saved, u)
		}
		if err != nil {
			return err
		}
	}
	names := slices.Sorted(maps.Keys(saved))
	for _, name := range names {
		c.addToSource(name, saved[name])
	}
	for i, u := range uses {
		o := omissions[i]
		if o.reason == "" && !u.NeedsHome {
			// With this label, the restored service runs on the node that gets the directory.
			skeplabel.DataPaths.Add(labelsOf(named(c.Objects.GetServices(), nameOf(u.Service))), u.Name)
		}
		if source, isSaved := saved[localvolume.Outermost(names, u.Name)]; isSaved {
			o = otherCopies(v, u, source.node)
		}
		isSpareSlot := u.PerSlot && o.reason == noDataYet
		switch {
		case o.reason == "", isSpareSlot:
		case o.remedy != "" && u.NeedsSaving():
			c.addGap(snapshot.Gap{Name: u.Name, Reason: o.reason, Remedy: o.remedy + " " + optOutOf(u)})
		default:
			c.omit(u.Name, o.reason)
		}
	}
	return nil
}

// addHomed adds the data of a use to saved, if that data has a home. It fails if the data is not at hand.
func addHomed(v *store.View, saved map[string]copyOnNode, u snapshot.Use) (omission, error) {
	r := cmp.Or(volumes.Get(v, u.Name), &localvolume.Record{})
	if o := whyOmitted(v, u, r); o.reason != "" {
		return o, nil
	}
	switch {
	case r.State != localvolume.Placed, r.Unverified:
		return omission{}, fmt.Errorf("%s has no verified current copy; see skep doctor", u.Name)
	case tasks.NodeDown(v.Nodes.Get(r.Node.ID)):
		return omission{}, fmt.Errorf("%s is on %s, which is down", u.Name, r.Node)
	case r.Move != nil:
		return omission{}, fmt.Errorf("%s is being moved", u.Name)
	}
	saved[u.Name] = copyOnNode{node: r.Node, token: r.Token}
	return omission{}, nil
}

// whyOmitted judges a use by the record of its data, which is empty if there is none.
func whyOmitted(v *store.View, u snapshot.Use, r *localvolume.Record) omission {
	mayExist := r.Created || r.Unverified || r.State == localvolume.Ambiguous ||
		slices.ContainsFunc(volumes.Occupants(v, r.Node.ID, u.Name), tasks.Running)
	followsHome := u.NeedsHome || u.Bound && u.Writes && !u.IsMachinePath
	switch {
	case u.OptsOut:
		return omission{reason: "it has opted out"}
	case u.IsRemote, r.State == localvolume.Shared && !localvolume.IsDirectory(u.Name):
		return omission{"it is on network storage, or belongs to a plugin", remoteRemedy}
	case r.State == localvolume.Shared:
		return notLocalDirectory()
	case r.SeparateCopy(nameOf(u.Service)) != nil:
		return omission{"the service " + nameOf(u.Service) + " has a separate copy", oneNodeRemedy}
	case !followsHome, r.PerNode:
		return omission{"each node has its own", oneNodeRemedy}
	case !u.Writes && r.Stack != "" && r.Stack != stackOf(u.Service) && v.Services.ByName(r.Owner) != nil:
		return omission{reason: "it belongs to the stack " + r.Stack}
	case !mayExist && u.Writes && len(runningNodes(v, u)) > 0:
		return omission{"the managers have not recorded its home", "See skep volume ls, and choose one with skep volume use."}
	case !mayExist:
		return omission{reason: noDataYet}
	}
	return omission{}
}

func notLocalDirectory() omission {
	return omission{
		"it is a single file, or on network storage",
		"Mount the directory that has the file, or back it up by other means.",
	}
}

// addDirectory adds the data of a use without a home to saved, if its node has described it as local data.
func addDirectory(v *store.View, saved map[string]copyOnNode, u snapshot.Use, directories []*Directory) (omission, error) {
	d := directoryAt(directories, u.Name)
	if d == nil {
		return whyNoDirectory(v, u), nil
	}
	if tasks.NodeDown(v.Nodes.Get(d.Node.ID)) {
		return omission{}, fmt.Errorf("%s is on %s, which is down", u.Name, d.Node)
	}
	var paths []string
	for _, other := range directories {
		paths = append(paths, other.Path)
	}
	outer := directoryAt(directories, localvolume.Outermost(paths, d.Path))
	isLocal := d.Facts.KeepsData || d.Facts.Token == localvolume.FileToken && d != outer
	switch err := cmp.Or(outer.Err, d.Err); {
	case err != nil:
		return omission{err.Error(), "Check that skep runs on " + d.Node.String() + ", and can read that path."}, nil
	case !d.Facts.Exists:
		return omission{reason: noDataYet}, nil
	case !isLocal, !outer.Facts.KeepsData:
		return notLocalDirectory(), nil
	}
	saved[d.Path] = copyOnNode{node: d.Node, token: d.Facts.Token}
	return omission{}, nil
}

func directoryAt(directories []*Directory, path string) *Directory {
	if i := slices.IndexFunc(directories, func(d *Directory) bool { return d.Path == path }); i >= 0 {
		return directories[i]
	}
	return nil
}

// whyNoDirectory judges a use without a home that [Directories] has left out.
func whyNoDirectory(v *store.View, u snapshot.Use) omission {
	switch {
	case u.OptsOut:
		return omission{reason: "it has opted out"}
	case !u.Writes:
		return omission{reason: "it is only read, and belongs to the machine"}
	}
	for t := range v.Tasks.ByService(u.Service.GetId()) {
		if tasks.WasAssigned(t) {
			return omission{"its services do not all run on one node of the swarm", oneNodeRemedy}
		}
	}
	return omission{reason: noDataYet}
}

// otherCopies judges a use of data that is saved from a node. Tasks on other nodes write to other copies.
func otherCopies(v *store.View, u snapshot.Use, source localvolume.Node) omission {
	if !u.NeedsSaving() {
		return omission{}
	}
	var others []string
	for _, n := range runningNodes(v, u) {
		if volumes.Successor(v, n.GetId()) != volumes.Successor(v, source.ID) {
			others = append(others, localvolume.NodeOf(n).String())
		}
	}
	if len(others) == 0 {
		return omission{}
	}
	slices.Sort(others)
	reason := fmt.Sprintf("only its copy on %s is saved, and %s also writes to those on %s",
		source, nameOf(u.Service), words.List(words.First(others, 3)))
	return omission{reason, oneNodeRemedy}
}

// optOutOf returns the sentence that says how to end the gap of a use without saving its data.
func optOutOf(u snapshot.Use) string {
	targets := append(skeplabel.SnapshotSkipOf(u.Service.GetSpec().GetAnnotations()), u.ContainerPath)
	return fmt.Sprintf("To do without it, add %s=%s to the deploy.labels of %s, or mount it read-only.",
		skeplabel.SnapshotSkip, strings.Join(targets, ","), nameOf(u.Service))
}

// addToSource adds a volume or a path to the source for its node.
func (c *Collection) addToSource(name string, data copyOnNode) {
	i := slices.IndexFunc(c.Sources, func(s *Source) bool { return s.Node.ID == data.node.ID })
	if i < 0 {
		i = len(c.Sources)
		home := &catalog.Home{Hostname: data.node.Hostname}
		c.Homes = append(c.Homes, home)
		c.Sources = append(c.Sources, &Source{Node: data.node, Home: home, Tokens: map[string]string{}})
	}
	c.Sources[i].Home.Volumes = append(c.Sources[i].Home.Volumes, name)
	c.Sources[i].Tokens[name] = data.token
}
