package stackdata

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/docker/go-units"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Item is a volume or a path as one service uses it. Data that several services mount has an item for each of them.
type Item struct {
	Use
	// Record is in the state New if the data has no record.
	Record *localvolume.Record
	Place  Place
	// IsLeftOver is set if the service's spec no longer has the mount, but a task of an earlier spec or a former replica does.
	IsLeftOver bool
	// Unreadable says why skep can never copy the data, and Unreplaceable why a restore could not put other data in its
	// place. Without [Item.Answered], they have only the obstacles that the spec shows.
	Unreadable, Unreplaceable Obstacle
}

// Obstacle is a lasting reason why skep cannot work with some data. The zero value is none.
type Obstacle struct {
	// Reason is a clause about the data, and Remedy has sentences.
	Reason, Remedy string
}

// Place says which copy of the data a service has.
type Place int

// The places of data.
const (
	// AtHome means that the data has one current copy, or will have when it is created.
	AtHome Place = iota
	// WithoutHome is for a path that has no record, as in a stack of `docker stack deploy`. Its tasks may start on any node.
	WithoutHome
	// Remote is for network storage, and the volumes of plugins.
	Remote
	// NotLocalDirectory is for a path that is a network file system, or a single file without a home.
	NotLocalDirectory
	// Separate means that the service has a copy of its own, beside the current one.
	Separate
	// OnEachNode means that the tasks take whatever their node has by that name.
	OnEachNode
	// Foreign is like AtHome, but the service only reads the data of a service outside of its stack.
	Foreign
)

// OfStack is Of for the deployed services of a stack.
func OfStack(v *store.View, stack string) []Item { return Of(v, records.ServicesOf(v, stack)) }

// Of lists the data of all replicas of some services, which need not be deployed.
func Of(v *store.View, services []*swarmv1.Service) (items []Item) {
	for _, s := range services {
		uses := usesOf(s)
		for _, u := range uses {
			items = append(items, itemOf(v, u))
		}
		mounted := ReadFor(v, slices.Values([]*swarmv1.Service{s}))
		for _, name := range mounted.Names {
			isListed := slices.ContainsFunc(uses, func(u Use) bool { return u.Name == name })
			if m := mounted.Users[name][0].Mount; !isListed && m.NeedsHome {
				item := itemOf(v, Use{Mount: m, Service: s})
				item.IsLeftOver = true
				items = append(items, item)
			}
		}
	}
	return items
}

func itemOf(v *store.View, u Use) Item {
	item := Item{Use: u, Record: records.GetOrNew(v, u.Name)}
	item.Place = placeOf(v, u, item.Record)
	isBound := localvolume.BoundDirectory(u.options) != ""
	switch {
	case u.options["device"] != "" && !isBound:
		item.Unreadable = Obstacle{
			"it is a file system that the engine mounts",
			"Mount that on the machine, and bind the volume to its directory.",
		}
		item.Unreplaceable = item.Unreadable
	case len(u.options) > 0 && !isBound:
		item.Unreplaceable = Obstacle{
			"the volume has driver options, which new files would not get",
			"Put its data into a volume without options, or bind the volume to a directory.",
		}
	case u.hasServiceID:
		item.Unreplaceable = Obstacle{
			"its name has the ID of its service, which is another one on new machines",
			"Put its data into a volume with a lasting name.",
		}
	}
	return item
}

func placeOf(v *store.View, u Use, r *localvolume.Record) Place {
	isPath := localvolume.IsDirectory(u.Name)
	followsHome := u.NeedsHome || u.Bound && u.Writes && !u.IsMachinePath
	_, isTracked := records.RecordFor(v, u.Mount)
	switch {
	case !isTracked && !u.VariesByNode && !tasks.IsGlobal(u.Service):
		return WithoutHome
	case u.IsRemote, r.State == localvolume.Shared && !isPath:
		return Remote
	case r.State == localvolume.Shared:
		return NotLocalDirectory
	case r.SeparateCopy(records.NameOf(u.Service)) != nil:
		return Separate
	case !followsHome, r.PerNode:
		return OnEachNode
	case !u.Writes && r.Owner != "" && r.Stack != records.StackOf(u.Service):
		return Foreign
	}
	return AtHome
}

// Answered returns the item with the obstacles that the node with its data has reported. A container that runs is none,
// because a restore asks the user to stop it.
func (i Item) Answered(usage localvolume.Usage) Item {
	reason := usage.CannotReceive
	if usage.Immovable != "" && !usage.IsBusy {
		reason = usage.Immovable
	}
	if reason != "" {
		i.Unreplaceable = cmp.Or(i.Unreplaceable, Obstacle{reason, "Mend that on the node."})
	}
	if usage.Bytes > usage.Free {
		i.Unreplaceable = cmp.Or(i.Unreplaceable, Obstacle{
			fmt.Sprintf("a restore needs %s beside the present data, and its disk has %s free",
				units.BytesSize(float64(usage.Bytes)), units.BytesSize(float64(usage.Free))),
			"Enlarge that disk. Until then, a restore needs another node, with --node.",
		})
	}
	return i
}

// WhyAway says why the current data of some volumes is not certainly at hand now, or returns "". Their standbys may be all
// that is left then, so they stay as they are.
func WhyAway(v *store.View, names []string) string {
	for _, name := range names {
		r := records.GetOrNew(v, name)
		if why := whyAway(v, r); why != "" {
			return why
		}
		if r.Token == "" {
			return r.Node.String() + " has not identified " + name + " yet, which needs skep beside its engine"
		}
	}
	return ""
}

// WhyAway says why the current data of an item with a home is not at hand now, or returns "".
func (i Item) WhyAway(v *store.View) string { return whyAway(v, i.Record) }

func whyAway(v *store.View, r *localvolume.Record) string {
	switch {
	case r.State != localvolume.Placed, r.Unverified:
		return r.Name + " has no verified current copy"
	case tasks.NodeDown(v.Nodes.Get(r.Node.ID)):
		return r.Name + " is on " + r.Node.String() + ", which is down"
	case r.Move.StopsHome():
		return r.Name + " is " + r.Move.Activity()
	}
	return ""
}
