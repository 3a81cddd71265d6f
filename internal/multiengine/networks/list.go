package networks

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/prune"
	"github.com/skep/skep/internal/multiengine/state"
)

// labelComposeNetwork is set on networks created by Docker Compose.
const labelComposeNetwork = "com.docker.compose.network"

// networkNames determines the names that clients see: the name that the network was created
// with, or NODE/name if the client asked for a local network in this form.
//
// With Config.NodeNames, local networks are shown as NODE/name. There are two exceptions for
// Docker Compose, which finds its networks only by their exact name: a network created by
// Compose, and one that a filter requests by its exact name, keep the bare name unless another
// network has the same one.
type networkNames struct {
	counts map[string]int // number of networks by bare name; nil without Config.NodeNames
	asked  []string
}

func (ns *Networks) networkNames(all []*Network, asked ...string) networkNames {
	names := networkNames{asked: asked}
	if !ns.cluster.Config.NodeNames {
		return names
	}
	names.counts = make(map[string]int, len(all))
	for _, n := range all {
		names.counts[n.Name]++
	}
	return names
}

func (x networkNames) name(n *Network) string {
	if x.counts == nil {
		if full := n.fullName(); slices.Contains(x.asked, full) {
			return full
		}
		return n.Name
	}
	_, composed := n.Labels[labelComposeNetwork]
	if x.counts[n.Name] == 1 && (composed || slices.Contains(x.asked, n.Name)) {
		return n.Name
	}
	return n.fullName()
}

// ListNetworks returns the networks of all answering engines as a JSON array, each as its
// engine lists it except for the name. Networks that every engine creates by itself are listed
// once.
func (ns *Networks) ListNetworks(ctx context.Context, filters apifilter.Args) ([]byte, error) {
	match, err := ns.newNetworkMatch(ctx, filters)
	if err != nil {
		return nil, err
	}
	all := ns.All()
	names := ns.networkNames(all, filters.Get("name")...)
	listed := map[string]bool{} // names of built-in networks already listed
	ownProject := ns.cluster.AsksForOwnProject(filters)
	chosen := slices.DeleteFunc(all, func(n *Network) bool {
		if ownProject && ns.isOtherMachines(n) {
			return true
		}
		if listed[n.Name] && n.everywhere || !slices.ContainsFunc(n.engines, func(e *engine.Engine) bool { return e.Answers() }) || !match.matches(n) {
			return true
		}
		listed[n.Name] = n.everywhere
		return false
	})
	slices.SortStableFunc(chosen, func(a, b *Network) int { return state.CompareNatural(names.name(a), names.name(b)) })
	entries := make([][]byte, len(chosen))
	for i, n := range chosen {
		o, err := rawjson.ParseObject(n.Raw)
		if err != nil { // cannot happen: the list was split into valid objects before
			o = new(rawjson.Object)
		}
		rawjson.Must(o.Set("Name", names.name(n)))
		if n.everywhere {
			rawjson.Must(o.Set("Id", n.shownID()))
		}
		entries[i] = o.Bytes()
	}
	return append(rawjson.Join(entries), '\n'), nil
}

// networkFilters are the filters of `docker network ls`, plus node.
var networkFilters = []string{"dangling", "driver", "id", "label", "name", "node", "scope", "type"}

// networkMatch holds the resolved filters of a network list.
type networkMatch struct {
	filters   apifilter.Args
	fullNames state.FullNameFilter
	dangling  *bool
	used      map[string]bool // IDs of networks in use by containers; nil without a dangling filter
}

func (ns *Networks) newNetworkMatch(ctx context.Context, f apifilter.Args) (*networkMatch, error) {
	if err := f.Validate(networkFilters...); err != nil {
		return nil, err
	}
	for _, t := range f.Get("type") {
		if t != "custom" && t != "builtin" {
			return nil, state.Errorf(errdefs.ErrInvalidArgument, "Invalid filter: 'type'='%s'", t)
		}
	}
	m := &networkMatch{filters: f, fullNames: ns.cluster.FullNameFilter(f)}
	if f.Contains("dangling") {
		is, err := f.GetBool("dangling", false)
		if err != nil {
			return nil, err
		}
		m.dangling, m.used = &is, ns.usedNetworks(ctx)
	}
	return m, nil
}

// usedNetworks returns the IDs of all networks with running containers.
func (ns *Networks) usedNetworks(ctx context.Context) map[string]bool {
	used := map[string]bool{}
	for _, found := range ns.cluster.AllContainers(ctx, ns.cluster.Engines()...) {
		for _, attached := range found.Networks {
			if attached.Connected {
				used[attached.NetworkID] = true
			}
		}
	}
	return used
}

func (m *networkMatch) matches(n *Network) bool {
	f := m.filters
	return f.ExactMatch("driver", n.Driver) &&
		f.ExactMatch("scope", n.Scope) &&
		(f.Match("id", n.ID) || f.Match("id", n.shownID())) &&
		(!f.Contains("name") || f.Match("name", n.Name) || n.Local() && m.fullNames.Matches(n.fullName())) &&
		f.MatchKVList("label", n.Labels) &&
		(!f.Contains("type") || f.ExactMatch("type", typeOf(n))) &&
		(m.dangling == nil || *m.dangling == m.isDangling(n)) &&
		(!f.Contains("node") || slices.ContainsFunc(n.engines, func(on *engine.Engine) bool { return state.MatchesNode(f, on) }))
}

// isDangling reports whether the network is unused. Built-in networks are never dangling.
func (m *networkMatch) isDangling(n *Network) bool { return !isBuiltin(n.Name) && !m.used[n.ID] }

func typeOf(n *Network) string {
	if isBuiltin(n.Name) {
		return "builtin"
	}
	return "custom"
}

// isBuiltin reports whether every engine creates a network of this name by itself.
func isBuiltin(name string) bool {
	switch name {
	case "bridge", "host", "none", "nat":
		return true
	}
	return false
}

// PruneNetworks removes unused networks on all engines. With Config.NodeNames, the response
// lists local networks as NODE/name.
func (ns *Networks) PruneNetworks(ctx context.Context, filters apifilter.Args) ([]byte, error) {
	return prune.Send(ctx, ns.cluster, prune.Request{
		Path: "/networks/prune", Filters: filters, Deleted: "NetworksDeleted",
		Shared: func(e *engine.Engine) (names []string) {
			for _, n := range e.Networks() {
				if n.Scope != localScope {
					names = append(names, n.Name)
				}
			}
			return names
		},
	})
}
