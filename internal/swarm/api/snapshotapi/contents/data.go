package contents

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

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
	optedOut      = "it has opted out"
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
func (c *Collection) addData(v *store.View, survey Survey) error {
	uses := usesOf(v, c.Stack)
	omissions := make([]omission, len(uses))
	saved := map[string]copyOnNode{}
	for i, u := range uses {
		if isHomeless(v, u) {
			omissions[i] = survey.addDirectory(v, saved, u, uses)
			continue
		}
		o, err := addHomed(v, saved, u)
		if err != nil {
			return err
		}
		omissions[i] = o
	}
	names := slices.Sorted(maps.Keys(saved))
	for _, name := range names {
		c.addToSource(name, saved[name])
	}
	for i, u := range uses {
		if omissions[i].reason == "" && !u.NeedsHome {
			// With this label, the restored service runs on the node that gets the directory.
			skeplabel.DataPaths.Add(labelsOf(named(c.Objects.GetServices(), nameOf(u.Service))), u.Name)
		}
		outer := localvolume.Outermost(names, u.Name)
		source, isSaved := saved[outer]
		if !isSaved {
			continue
		}
		omissions[i] = otherCopies(v, u, source.node, survey)
		if u.OptsOut && u.Writes && !slices.Contains(c.SavedAnyway, u.Name) {
			c.SavedAnyway = append(c.SavedAnyway, u.Name)
		}
	}
	c.addOmissions(uses, omissions)
	return nil
}

// addOmissions records the omission of each use.
func (c *Collection) addOmissions(uses []snapshot.Use, omissions []omission) {
	isGap := func(i int) bool { return omissions[i].remedy != "" && uses[i].NeedsSaving() }
	// One label has all paths of a service, so each of its gaps names the same value.
	gapPaths := map[string][]string{}
	for i, u := range uses {
		if isGap(i) {
			gapPaths[nameOf(u.Service)] = append(gapPaths[nameOf(u.Service)], u.ContainerPath)
		}
	}
	for i, u := range uses {
		o := omissions[i]
		isSpareSlot := u.PerSlot && o.reason == noDataYet
		switch {
		case isGap(i):
			c.addGap(snapshot.Gap{Name: u.Name, Reason: o.reason, Remedy: o.remedy + " " + optOutOf(u, gapPaths[nameOf(u.Service)])})
		case o.reason != "" && !isSpareSlot:
			c.omit(u.Name, o.reason)
		}
	}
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
		return omission{reason: optedOut}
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

// otherCopies judges a use of data that is saved from a node. Other nodes may have other data of the stack by that name.
func otherCopies(v *store.View, u snapshot.Use, source localvolume.Node, survey Survey) omission {
	if !u.NeedsSaving() {
		return omission{}
	}
	onlyOne := fmt.Sprintf("only its copy on %s is saved, and ", source)
	var others []string
	for _, n := range runningNodes(v, u) {
		if volumes.Successor(v, n.GetId()) != volumes.Successor(v, source.ID) {
			others = append(others, localvolume.NodeOf(n).String())
		}
	}
	if len(others) > 0 {
		return omission{onlyOne + nameOf(u.Service) + " also writes to those on " + someOf(others), oneNodeRemedy}
	}
	if doubt := survey.doubt(u.Name, source.ID); doubt != "" {
		return omission{onlyOne + doubt, homeRemedy}
	}
	return omission{}
}

// optOutOf returns the sentence that says how to end the gap of a use without saving its data. paths has the container's
// paths of all gaps of its service.
func optOutOf(u snapshot.Use, paths []string) string {
	paths = slices.Concat(skeplabel.SnapshotSkipOf(u.Service.GetSpec().GetAnnotations()), paths)
	slices.Sort(paths)
	return fmt.Sprintf("To do without it, add %s=%s to the deploy.labels of %s, or mount it read-only.",
		skeplabel.SnapshotSkip, strings.Join(slices.Compact(paths), ","), nameOf(u.Service))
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
