package takeover

import (
	"net"
	"strings"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/takeover/loop"
)

// swarm is the swarm as this machine sees it.
type swarm struct {
	open  bool       // Docker Engines and skep may manage it together
	skep  string     // node ID of this machine's skep; "" if it is in no swarm
	nodes []api.Node // sorted by ID
}

func (s *swarm) node(id string) *api.Node {
	for i := range s.nodes {
		if s.nodes[i].ID == id {
			return &s.nodes[i]
		}
	}
	return nil
}

// isSkep reports whether a node is run by skep, and not by an engine's own swarm mode.
func isSkep(n *api.Node) bool {
	return extension.CapabilitiesOfAPI(n.Description.Engine.Plugins...).Skep
}

func mark(n *api.Node) string { return n.Spec.Labels[skeplabel.Takeover] }

// withMark returns a copy of spec with the mark set to value, or without a mark if value is "".
func withMark(spec api.NodeSpec, value string) api.NodeSpec {
	spec.Labels = loop.WithLabel(spec.Labels, skeplabel.Takeover, value)
	return spec
}

// isManager also reports managers that are being demoted.
func isManager(n *api.Node) bool { return n != nil && n.ManagerStatus != nil }

func isLeader(n *api.Node) bool { return isManager(n) && n.ManagerStatus.Leader }

func isReachable(n *api.Node) bool {
	return isManager(n) && n.ManagerStatus.Reachability == api.ReachabilityReachable
}

func (s *swarm) skepManagers() []*api.Node {
	return s.filter(func(n *api.Node) bool { return isManager(n) && isSkep(n) })
}

func (s *swarm) engineManagers() []*api.Node {
	return s.filter(func(n *api.Node) bool { return isManager(n) && !isSkep(n) })
}

// formerManagers returns the engines that managed the swarm before skep did.
func (s *swarm) formerManagers() []*api.Node {
	return s.filter(func(n *api.Node) bool { return !isSkep(n) && mark(n) == skeplabel.TakeoverManager })
}

func (s *swarm) filter(match func(*api.Node) bool) []*api.Node {
	var found []*api.Node
	for i := range s.nodes {
		if match(&s.nodes[i]) {
			found = append(found, &s.nodes[i])
		}
	}
	return found
}

// name returns how users find a node: its host name, and its ID because an engine and its skep have
// the same host name.
func name(n *api.Node) string { return n.Description.Hostname + " (" + n.ID + ")" }

func names(nodes []*api.Node) string {
	all := make([]string, len(nodes))
	for i, n := range nodes {
		all[i] = name(n)
	}
	return strings.Join(all, ", ")
}

// portOf returns the port of a manager.
func portOf(n *api.Node) string {
	if !isManager(n) {
		return ""
	}
	_, port, _ := net.SplitHostPort(n.ManagerStatus.Addr)
	return port
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}
