package networks

import (
	"cmp"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// localScope is the scope of networks that exist on one engine only. Two engines can have
// different local networks with the same name.
const localScope = "local"

// FindLocal returns the engines that have the local network ref, and its name there. It
// returns no engines for networks that don't restrict placement: built-in networks, networks
// that span engines, networks of a swarm (which every node can join), and unknown ones.
func (ns *Networks) FindLocal(ref string) (name string, on []*engine.Engine) {
	ref = cmp.Or(builtinByID(ref), ref)
	if IsPredefined(ref) {
		return ref, nil
	}
	node, bare := ns.cluster.SplitNode(ref)
	if name := ns.swarmNetworkName(bare); name != "" && node == "" {
		return name, nil
	}
	for _, e := range ns.cluster.Engines() {
		if node != "" && !state.IsEngine(e, node) {
			continue
		}
		for _, n := range e.Networks() {
			if n.Name != bare && n.ID != bare && !(len(bare) == state.ShortIDLen && strings.HasPrefix(n.ID, bare)) {
				continue
			}
			if n.Scope != localScope && !ns.cluster.InSwarm() {
				return ref, nil
			}
			on = append(on, e)
		}
	}
	return bare, on
}

// IsPredefined reports whether a network mode does not refer to a user-defined network.
func IsPredefined(ref string) bool {
	return ref == "" || ref == "default" || isBuiltin(ref) || strings.HasPrefix(ref, "container:")
}
