package contents

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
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
	// oneReplicaRemedy comes without the advice to opt out, which would also drop the current data from all snapshots.
	oneReplicaRemedy = "Scale it to one replica, and take a new snapshot."
	optedOut         = "it has opted out"
	noDataYet        = "it has no data yet"
)

// usesOf returns the data that the services of a stack would mount after a restore.
func usesOf(v *store.View, stack string) []stackdata.Item {
	return slices.DeleteFunc(stackdata.OfStack(v, stack), func(u stackdata.Item) bool { return u.IsLeftOver })
}

// addData decides for each use of the stack whether its data is saved, is left out on purpose, or is a gap.
func (c *Collection) addData(v *store.View, survey Survey) error {
	uses := usesOf(v, c.Stack)
	omissions := make([]omission, len(uses))
	saved := map[string]copyOnNode{}
	for i, u := range uses {
		if u.Place == stackdata.WithoutHome {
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
	c.uses = uses
	return nil
}

// addOmissions records the omission of each use.
func (c *Collection) addOmissions(uses []stackdata.Item, omissions []omission) {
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
		case isGap(i) && o.remedy == oneReplicaRemedy:
			c.addGap(snapshot.Gap{Name: u.Name, Reason: o.reason, Remedy: o.remedy})
		case isGap(i):
			c.addGap(snapshot.Gap{Name: u.Name, Reason: o.reason, Remedy: o.remedy + " " + optOutOf(u, gapPaths[nameOf(u.Service)])})
		case o.reason != "" && !isSpareSlot:
			c.omit(u.Name, o.reason)
		}
	}
}

// addHomed adds the data of a use to saved, if that data has a home. It fails if the data is not at hand.
func addHomed(v *store.View, saved map[string]copyOnNode, u stackdata.Item) (omission, error) {
	if o := whyOmitted(v, u); o.reason != "" {
		return o, nil
	}
	if why := u.WhyAway(v); why != "" {
		return omission{}, fmt.Errorf("%s; see skep doctor", why)
	}
	saved[u.Name] = copyOnNode{node: u.Record.Node, token: u.Record.Token}
	return omission{}, nil
}

// whyOmitted judges a use of data that may have a record.
func whyOmitted(v *store.View, u stackdata.Item) omission {
	r := u.Record
	mayExist := r.Created || r.Unverified || r.State == localvolume.Ambiguous ||
		slices.ContainsFunc(records.Occupants(v, r.Node.ID, u.Name), tasks.Running)
	switch {
	case u.OptsOut:
		return omission{reason: optedOut}
	case u.Place == stackdata.Remote:
		return omission{"it is on network storage, or belongs to a plugin", remoteRemedy}
	case u.Place == stackdata.NotLocalDirectory:
		return notLocalDirectory()
	case u.Place == stackdata.Separate:
		return omission{"the service " + nameOf(u.Service) + " has a separate copy", oneNodeRemedy}
	case u.Place == stackdata.OnEachNode:
		return omission{"each node has its own", oneNodeRemedy}
	case u.Place == stackdata.Foreign && r.Stack != "" && v.Services.ByName(r.Owner) != nil: // or else no other snapshot has it
		return omission{reason: "it belongs to the stack " + r.Stack}
	case u.Unreadable.Reason != "":
		return omission{u.Unreadable.Reason, u.Unreadable.Remedy}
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
func otherCopies(v *store.View, u stackdata.Item, source localvolume.Node, survey Survey) omission {
	if !u.NeedsSaving() {
		return omission{}
	}
	onlyOne := fmt.Sprintf("only its copy on %s is saved, and ", source)
	var others []string
	for _, n := range runningNodes(v, u) {
		if records.Successor(v, n.GetId()) != records.Successor(v, source.ID) {
			others = append(others, localvolume.NodeOf(n).String())
		}
	}
	if len(others) > 0 {
		o := omission{onlyOne + nameOf(u.Service) + " also writes to those on " + someOf(others), oneNodeRemedy}
		if u.NeedsHome {
			o.remedy = oneReplicaRemedy
		}
		return o
	}
	if doubt := survey.doubt(u.Name, source.ID); doubt != "" {
		return omission{onlyOne + doubt, homeRemedy}
	}
	return omission{}
}

// optOutOf returns the sentence that says how to end the gap of a use without saving its data. paths has the container's
// paths of all gaps of its service.
func optOutOf(u stackdata.Item, paths []string) string {
	return fmt.Sprintf("To do without it, add %s to the deploy.labels of %s, or mount it read-only.", skipLabel(u, paths...), nameOf(u.Service))
}

// skipLabel returns the label with which the service of a use skips some paths, besides those that it skips already.
func skipLabel(u stackdata.Item, paths ...string) string {
	paths = slices.Concat(skeplabel.SnapshotSkipOf(u.Service.GetSpec().GetAnnotations()), paths)
	slices.Sort(paths)
	return skeplabel.SnapshotSkip + "=" + strings.Join(slices.Compact(paths), ",")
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

// CheckReplaceable adds a gap if a restore could not put some saved data back. usage is the answer of the node that has it.
// One such item makes the restore of the whole stack fail, so it counts even if the stack only reads it.
func (c *Collection) CheckReplaceable(name string, usage localvolume.Usage) {
	for _, u := range c.uses {
		if u.Name != name {
			continue
		}
		obstacle := u.Answered(usage).Unreplaceable
		if obstacle.Reason == "" {
			continue
		}
		skip := fmt.Sprintf(" To leave it out, add %s to the deploy.labels of %s.", skipLabel(u, u.ContainerPath), nameOf(u.Service))
		c.Gaps = append(c.Gaps, snapshot.Gap{Name: name, Reason: obstacle.Reason, Remedy: obstacle.Remedy + skip, IsSaved: true})
		return
	}
}
