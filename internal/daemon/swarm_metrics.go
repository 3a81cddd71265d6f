package daemon

import (
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/swarm/node"
)

// swarmMetrics returns the metrics of a node's swarm.
func swarmMetrics(here *node.Node) metrics.Swarm {
	local, c := here.Local(), here.Counts()
	s := metrics.Swarm{ID: local.SwarmID, NodeID: local.NodeID, Manager: local.Manager}
	s.CertificateFrom, s.CertificateTo = here.CertificateValidity()
	if c == nil {
		return s
	}
	s.Leader = &metrics.Leader{
		Nodes: c.Nodes, Tasks: c.Tasks, Services: c.Services, Networks: c.Networks, Secrets: c.Secrets, Configs: c.Configs,
		Managers:      map[string]int{"reachable": c.Managers.Reachable, "unreachable": c.Managers.Unreachable},
		SpareManagers: c.Managers.Spare(),
		Starts:        c.Starts.Count, StartSeconds: c.Starts.Seconds, StartsWithin: c.Starts.Within,
	}
	for _, service := range c.EachService {
		s.Leader.EachService = append(s.Leader.EachService, metrics.Service(service))
	}
	for _, n := range c.EachNode {
		s.Leader.EachNode = append(s.Leader.EachNode, metrics.Node(n))
	}
	return s
}
