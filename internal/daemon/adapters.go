package daemon

import (
	"context"
	"net/netip"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/swarm/agent/ingress"
	"github.com/skep/skep/internal/swarm/network"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/swarmapi"
)

// swarmNode adapts node.Node to the interface that the API handlers need.
type swarmNode struct{ *node.Node }

func (n swarmNode) Local() swarmapi.LocalState {
	l := n.Node.Local()
	return swarmapi.LocalState{
		State: swarmapi.State(l.State), NodeID: l.NodeID, NodeAddr: l.NodeAddr,
		Error: l.Error, Manager: l.Manager, Remotes: l.Remotes,
	}
}

func (n swarmNode) Init(ctx context.Context, r swarmapi.InitRequest) (string, error) {
	return n.Node.Init(ctx, node.InitRequest(r))
}

func (n swarmNode) Join(ctx context.Context, r swarmapi.JoinRequest) error {
	return n.Node.Join(ctx, node.JoinRequest(r))
}

// networks adapts network.DataPlane to node.Networks.
type networks struct{ *network.DataPlane }

func (n networks) Follow(ctx context.Context, m node.NetworkMember) {
	address, _ := netip.ParseAddr(m.Address) // without an address, its containers can reach only each other
	n.DataPlane.Follow(ctx, network.Member{NodeID: m.NodeID, Address: address, Connect: m.Connect, Each: m.Each})
}

// taskRecoveryTime is slightly longer than it takes to rediscover the node's tasks after skep
// has started. Until then the load balancing rules in the kernel stay unchanged.
const taskRecoveryTime = 3 * time.Second

// kernelPorts adapts network.DataPlane to ingress.Config.
type kernelPorts struct {
	plane *network.DataPlane // nil without overlay networks
}

func (k *kernelPorts) awaitTasks(ctx context.Context) {
	if backoff.Sleep(ctx, taskRecoveryTime) == nil && k.plane != nil {
		k.plane.AwaitTasks(ctx)
	}
}

func (k *kernelPorts) forward(all map[ingress.Port]ingress.PortTargets) {
	if k.plane != nil {
		k.plane.ForwardPorts(all)
	}
}

// clusterCounts adapts a cluster to metrics.Source.
type clusterCounts struct{ *multiengine.Cluster }

func (c clusterCounts) Counts() metrics.Counts { return metrics.Counts(c.Reporter.Stats()) }

// swarmMetrics returns the metrics of a node's swarm.
func swarmMetrics(here *node.Node) metrics.Swarm {
	local, c := here.Local(), here.Counts()
	s := metrics.Swarm{ID: local.SwarmID, NodeID: local.NodeID, Manager: local.Manager}
	s.CertificateFrom, s.CertificateTo = here.CertificateValidity()
	if c == nil {
		return s
	}
	s.Leader = &metrics.Leader{
		Nodes: c.Nodes, Tasks: c.Tasks, Services: c.Services,
		Networks: c.Networks, Secrets: c.Secrets, Configs: c.Configs,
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
