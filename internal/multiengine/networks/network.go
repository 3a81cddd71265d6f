// Package networks manages the networks of all engines. A local network exists on one engine; any
// other is the same network on all engines that have it.
package networks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// requestTimeout is how long an engine may take to change a network.
const requestTimeout = 2 * time.Minute

// Networks manages the networks of all engines of a cluster. Its methods are safe for concurrent
// use.
type Networks struct {
	cfg     Config
	cluster *state.Cluster

	mu       sync.Mutex
	creating map[string]bool // names of networks that are being created; guarded by mu
}

// Config configures Networks.
type Config struct {
	// Attached is called when a container was connected to a network with these endpoint settings,
	// or disconnected from it if they are nil. Its error is returned to the client.
	Attached func(ctx context.Context, found *state.Container, network string, endpoint json.RawMessage) error
}

// New returns the networks of a cluster.
func New(c *state.Cluster, cfg Config) *Networks {
	return &Networks{cfg: cfg, cluster: c, creating: map[string]bool{}}
}

// CheckJoin returns an error if the containers of an engine cannot join a network of the swarm. The engine need not
// have the network yet: the skep daemon of its node creates it with the request.
func (ns *Networks) CheckJoin(e *engine.Engine, name string) error {
	if ns.isHiddenOn(e, name) {
		return state.Errorf(errdefs.ErrConflict, "node %s has another network %s, so its containers cannot join "+
			"that of the swarm: remove the node's network, or name it as %[1]s/%[2]s to use it", e.Name(), name)
	}
	return nil
}

// isHiddenOn reports whether an engine would take the name of a network of the swarm for one of its own.
func (ns *Networks) isHiddenOn(e *engine.Engine, name string) bool {
	if IsPredefined(name) || ns.swarmNetworkName(name) != name {
		return false
	}
	return slices.ContainsFunc(e.Networks(), func(n *engine.Network) bool {
		return n.Name == name && n.Scope == localScope && n.Labels[labelSwarmNetwork] == ""
	})
}

// Network is a network of the cluster. A local network exists on one engine; any other is the
// same network on all engines that have it.
type Network struct {
	*engine.Network // as the first engine lists it
	engines         []*engine.Engine
	swarmNetworkID  string // ID of the swarm network that it is a part of, or ""
	local           bool
	// everywhere is set if each engine creates a network of this name by itself. Clients see
	// these as one network with an ID from builtinIDs.
	everywhere bool
}

// labelSwarmNetwork is set on networks that the nodes of a swarm have created for a network of
// the swarm. Its value is the ID of the swarm's network. Clients see them as one network,
// though each engine knows only its own part.
const labelSwarmNetwork = "skep.network"

// Local reports whether the network exists on one engine only.
func (n *Network) Local() bool { return n.local }

// id returns the name or ID that identifies the network on all of its engines.
func (n *Network) id() string {
	if n.swarmNetworkID != "" || n.everywhere && len(n.engines) > 1 {
		return n.Name
	}
	return n.ID
}

// shownID returns the network's ID as clients see it.
func (n *Network) shownID() string {
	if n.everywhere {
		return builtinIDs[n.Name]
	}
	return n.ID
}

// fullName returns NODE/name for a local network, and the name alone for others.
func (n *Network) fullName() string {
	if n.Local() {
		return state.FullName(n.engines[0], n.Name)
	}
	return n.Name
}

// Has reports whether the network exists on e.
func (n *Network) Has(e *engine.Engine) bool { return slices.Contains(n.engines, e) }

// All returns the networks of all engines, including those that don't answer, in the order
// of the engines.
func (ns *Networks) All() []*Network {
	var all []*Network
	spanning := map[string]*Network{}
	for _, e := range ns.cluster.Engines() {
		for _, n := range e.Networks() {
			found := ns.classify(e, n)
			if found == nil {
				continue
			}
			id := cmp.Or(found.swarmNetworkID, n.ID)
			if known := spanning[id]; known != nil && !found.Local() {
				known.engines = append(known.engines, e)
				continue
			}
			if !found.Local() {
				spanning[id] = found
			}
			found.everywhere = !ns.cluster.Config.NodeNames && found.Local() && builtinIDs[n.Name] != ""
			all = append(all, found)
		}
	}
	return all
}

// classify returns the network that an engine lists, or nil if its ID is invalid. In a swarm, a
// network spans engines only if the managers have a network of that ID and name: otherwise a
// node could decide which network the containers of other nodes join.
func (ns *Networks) classify(e *engine.Engine, n *engine.Network) *Network {
	found := &Network{Network: n, engines: []*engine.Engine{e}, local: n.Scope == localScope}
	if !ns.cluster.InSwarm() {
		return found
	}
	claimed := cmp.Or(n.Labels[labelSwarmNetwork], n.ID)
	id, name := ns.cluster.Config.Swarm.Network(claimed)
	found.local = id != claimed || name != n.Name
	if !found.local {
		found.swarmNetworkID = id
	}
	if found.swarmNetworkID != n.ID && ns.cluster.CheckID(e, n.ID) != nil {
		return nil
	}
	return found
}

// InSwarm reports whether a network of the swarm has this name, ID or ID prefix. Every node can join it.
func (ns *Networks) InSwarm(ref string) bool { return ns.swarmNetworkName(ref) != "" }

func (ns *Networks) swarmNetworkName(ref string) string {
	if !ns.cluster.InSwarm() {
		return ""
	}
	if _, name := ns.cluster.Config.Swarm.Network(ref); name != "" {
		return name
	}
	// Names of local networks take precedence over prefixes that are shorter than the IDs in lists.
	name := ns.cluster.Config.Swarm.NetworkByPrefix(ref)
	if name != "" && len(ref) < state.ShortIDLen && len(findNetworks(ns.All(), ref)) > 0 {
		return ""
	}
	return name
}

// find is like findNetworks. If the manager acts as its own engine, that engine's networks hide others of their name.
func (ns *Networks) find(all []*Network, ref string) []*Network {
	found := findNetworks(all, ref)
	if slices.ContainsFunc(found, func(n *Network) bool { return !n.Local() || n.ConfigOnly || n.Name != ref }) {
		return found
	}
	return state.PreferOwn(ns.cluster, found, func(n *Network) *engine.Engine { return n.engines[0] })
}

// withoutLeftovers drops the parts that nodes still have of a removed network of the swarm, if ref is its name. Nodes
// remove them by themselves, unless a container uses them. A single one on a node that answers is kept.
func (ns *Networks) withoutLeftovers(found []*Network, ref string) []*Network {
	several := len(found) > 1
	return slices.DeleteFunc(found, func(n *Network) bool {
		isLeftover := ns.cluster.InSwarm() && n.Local() && n.Labels[labelSwarmNetwork] != ""
		return isLeftover && n.Name == ref && (several || !n.engines[0].Answers())
	})
}

// findNetworks returns the networks that ref may refer to: by full ID or its first twelve
// characters, by name, NODE/name or ENGINEID/name, or by ID prefix. These are tried in this
// order, so names take precedence over ID prefixes.
func findNetworks(all []*Network, ref string) []*Network {
	ref = strings.TrimPrefix(ref, "/")
	if ref == "" {
		return nil
	}
	stages := []func(*Network) bool{
		func(n *Network) bool {
			return n.ID == ref || n.swarmNetworkID == ref || n.shownID() == ref ||
				len(ref) == state.ShortIDLen && (strings.HasPrefix(n.ID, ref) || strings.HasPrefix(n.shownID(), ref))
		},
		func(n *Network) bool { return n.named(ref) },
		func(n *Network) bool { return strings.HasPrefix(n.ID, ref) || strings.HasPrefix(n.shownID(), ref) },
	}
	for _, stage := range stages {
		var found []*Network
		for _, n := range all {
			if stage(n) {
				found = append(found, n)
			}
		}
		if len(found) > 0 {
			return found
		}
	}
	return nil
}

func (n *Network) named(ref string) bool {
	if n.Name == ref {
		return true
	}
	node, name, ok := strings.Cut(ref, "/")
	if !ok || n.Name != name {
		return false
	}
	return slices.ContainsFunc(n.engines, func(e *engine.Engine) bool { return state.IsEngine(e, node) })
}

// joinBuiltin merges the networks into one if clients see them as one, and returns found
// unchanged otherwise.
func joinBuiltin(found []*Network) []*Network {
	if len(found) < 2 {
		return found
	}
	one := *found[0]
	one.engines = nil
	for _, n := range found {
		if !n.everywhere || n.Name != one.Name {
			return found
		}
		one.engines = append(one.engines, n.engines...)
	}
	return []*Network{&one}
}

// uniqueNetwork returns the only network in found, or an error if there is none or more than
// one.
func uniqueNetwork(found []*Network, ref string) (*Network, error) {
	switch len(found) {
	case 0:
		return nil, noSuchNetwork(ref)
	case 1:
		return found[0], nil
	}
	names := make([]string, len(found))
	for i, n := range found {
		if names[i] = n.fullName(); !n.Local() {
			names[i] += " (" + n.ID[:min(state.ShortIDLen, len(n.ID))] + ")"
		}
	}
	return nil, state.Errorf(errdefs.ErrInvalidArgument, "network %s is ambiguous, it may be any of: %s; give its NODE/name or more of its ID",
		ref, state.SomeOf(names))
}

func noSuchNetwork(ref string) error {
	return state.Errorf(errdefs.ErrNotFound, "network %s not found", ref)
}

// network returns the network that ref refers to.
func (ns *Networks) network(ref string) (*Network, error) {
	return uniqueNetwork(ns.find(ns.All(), ref), ref)
}

// answering returns the engines that have the network and answer. It returns an error if there
// are none.
func (n *Network) answering() ([]*engine.Engine, error) {
	var out []*engine.Engine
	for _, m := range n.engines {
		if m.Answers() {
			out = append(out, m)
		}
	}
	if len(out) == 0 {
		e := n.engines[0]
		return nil, state.Unreachable(e, fmt.Sprintf("network %s is on node %s, which does not answer", n.fullName(), e.Name()))
	}
	return out, nil
}
