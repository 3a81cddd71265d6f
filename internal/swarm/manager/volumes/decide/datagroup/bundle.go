package datagroup

import (
	"cmp"
	"maps"
	"path"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Bundle is data that must have one home: tasks mount it together, or it has paths of a stack that contain each other.
type Bundle struct {
	// Stack is set if the data belongs at the home of that stack; see localvolume.HomeStack.
	Stack string
	// Home is the ID of a node that has a part of the data or is about to, or empty.
	Home string
	// New has the names that have no home.
	New []string
	// Candidates has the nodes that may get the new data, sorted by hostname.
	Candidates []*swarmv1.Node
	// Preferred has the IDs of the nodes that the data of a load should go to if it can, the best first.
	Preferred []string
	// Coming counts the other stacks that would come to a node together with the data of a standby, by the node's ID.
	Coming map[string]int

	users []bundleUser
}

// bundleUser is a service that mounts some of a bundle, with the first slot that does.
type bundleUser struct {
	records.User
	slot uint64
}

// Bundles divides the data in the first slots of all services. The order of the result depends only on the names of
// the data. The arguments after v are optional; the scheduler's Preview.Homes describes them.
func Bundles(
	v *store.View, planned []*swarmv1.Service, fixed map[string]string, allows func(string, *swarmv1.Node) bool,
) (all []*Bundle) {
	graph := newMountGraph(v, planned)
	seen := map[string]bool{}
	if len(graph.records) == 0 {
		return withUnmountedPaths(v, nil)
	}
	nodes := slices.SortedStableFunc(v.Nodes.All(), func(a, b *swarmv1.Node) int {
		return cmp.Compare(a.GetDescription().GetHostname(), b.GetDescription().GetHostname())
	})
	for _, first := range slices.Sorted(maps.Keys(graph.users)) {
		if seen[first] || !graph.hasOneHome(first) {
			continue
		}
		b := &Bundle{Candidates: slices.Clone(nodes)}
		for _, name := range graph.connected(first) {
			seen[name] = true
			r := graph.records[name]
			users := graph.users[name]
			home := cmp.Or(records.Successor(v, nextHome(r)), fixed[name])
			if graph.hasOneHome(name) {
				b.Home = cmp.Or(b.Home, home)
				for _, u := range users {
					b.users = append(b.users, bundleUser{u, localvolume.FirstSlot(u.Service)})
				}
			}
			if graph.hasOneHome(name) && home == "" {
				b.New = append(b.New, name)
			}
			b.Candidates = slices.DeleteFunc(b.Candidates, func(n *swarmv1.Node) bool {
				isExcluded := len(r.Candidates) > 0 && !slices.Contains(r.Candidates, n.GetId())
				lacksSkep := users[0].Mount.Target != "" && !records.KeepsAnonymous(n)
				return home == "" && (isExcluded || lacksSkep || (allows != nil && !allows(name, n)))
			})
		}
		for _, u := range b.users {
			b.Stack = cmp.Or(b.Stack, localvolume.HomeStack(u.Service, u.Mount))
		}
		all = append(all, b)
	}
	return withUnmountedPaths(v, all)
}

// withUnmountedPaths adds the homes of stacks that have a recorded path, but mount no data yet. A deploy records its
// paths before it gives them to services. Such a record may also be left from an earlier deploy, so mounted data
// overrules it.
func withUnmountedPaths(v *store.View, all []*Bundle) []*Bundle {
	for resource := range v.Resources.ByKind(localvolume.DirectoryKind) {
		r := localvolume.Decode(resource)
		hasHome := slices.ContainsFunc(all, func(b *Bundle) bool { return b.Stack == r.Stack && b.Home != "" })
		if r.Owner == "" && r.Node.ID != "" && !hasHome {
			all = slices.Insert(all, 0, &Bundle{Stack: r.Stack, Home: nextHome(r)})
		}
	}
	return all
}

// Slots yields the slots that must run at the home. A job, and a service without replicas, count with their first slot.
func (b *Bundle) Slots(yield func(*swarmv1.Service, uint64) bool) {
	const most = 1000 // of one service; more do not run on one node
	type replica struct {
		service *swarmv1.Service
		slot    uint64
	}
	done := map[replica]bool{}
	for _, u := range b.users {
		s := u.Service
		count := uint64(1)
		if !u.Mount.PerSlot && (!u.Mount.Writes || skeplabel.SharesData(s.GetSpec().GetAnnotations())) {
			count = min(max(1, s.GetSpec().GetReplicated().GetReplicas()), most)
		}
		for slot := u.slot; slot < u.slot+count; slot++ {
			if done[replica{s, slot}] {
				continue
			}
			done[replica{s, slot}] = true
			if !yield(s, slot) {
				return
			}
		}
	}
}

// mountGraph has the data that binds the first slots of services, by name.
type mountGraph struct {
	users   map[string][]records.User      // without their tasks
	records map[string]*localvolume.Record // an empty one for data that has none
	// neighbors has the names that a task mounts together with a name, and the paths in or around it.
	neighbors map[string][]string
}

// newMountGraph returns the graph of the stored services. Each of planned replaces the service with its ID, or is added.
func newMountGraph(v *store.View, planned []*swarmv1.Service) mountGraph {
	g := mountGraph{map[string][]records.User{}, map[string]*localvolume.Record{}, map[string][]string{}}
	services := slices.DeleteFunc(slices.Collect(v.Services.All()), func(s *swarmv1.Service) bool {
		return !records.MayUseVolumes(s) || slices.ContainsFunc(planned, func(p *swarmv1.Service) bool { return p.GetId() == s.GetId() })
	})
	for _, s := range planned {
		s = store.Copy(s)
		s.SpecVersion = nil
		s.AnonymousVolumes = v.Services.Get(s.GetId()).GetAnonymousVolumes()
		services = append(services, s)
	}
	slices.SortFunc(services, func(a, b *swarmv1.Service) int { return cmp.Compare(records.NameOf(a), records.NameOf(b)) })
	for _, s := range slices.DeleteFunc(services, tasks.IsGlobal) {
		mounts := localvolume.MountsOfSlot(s, localvolume.FirstSlot(s))
		for _, m := range mounts {
			g.users[m.Name] = append(g.users[m.Name], records.User{Service: s, Mount: m})
			if (m.NeedsHome || m.IsMachinePath) && g.records[m.Name] == nil {
				g.records[m.Name] = cmp.Or(records.Get(v, m.Name), &localvolume.Record{PerNode: m.IsMachinePath})
			}
			for _, other := range mounts {
				g.neighbors[m.Name] = append(g.neighbors[m.Name], other.Name)
			}
		}
	}
	for name, users := range g.users {
		isOfStack := func(u records.User) bool {
			return records.StackOf(u.Service) != "" && records.StackOf(u.Service) == records.StackOf(users[0].Service)
		}
		for outer := path.Dir(name); len(outer) > 1; outer = path.Dir(outer) {
			if slices.ContainsFunc(g.users[outer], isOfStack) {
				g.neighbors[name] = append(g.neighbors[name], outer)
				g.neighbors[outer] = append(g.neighbors[outer], name)
			}
		}
	}
	return g
}

// hasOneHome reports whether a name has a home or will get one. Only such data ties its users to each other.
func (g mountGraph) hasOneHome(name string) bool {
	r := g.records[name]
	return r != nil && r.State != localvolume.Shared && !r.PerNode
}

// connected returns some names and all data that is tied to them, sorted.
func (g mountGraph) connected(names ...string) []string {
	for i := 0; i < len(names); i++ {
		for _, other := range g.neighbors[names[i]] {
			if g.hasOneHome(names[i]) && g.records[other] != nil && !slices.Contains(names, other) {
				names = append(names, other)
			}
		}
	}
	slices.Sort(names)
	return names
}

// nextHome returns the ID of the target of a record's move, or else of its home, or "".
func nextHome(r *localvolume.Record) string {
	if r.Move != nil {
		return r.Move.To.ID
	}
	return r.Node.ID
}
