package daemon

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/router"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/network"
	"github.com/skep/skep/internal/swarm/network/ingress"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/swarmengine"
)

type describeFunc = func(context.Context) (*swarmv1.NodeDescription, error)

// plugins returns what the managers need to know of the daemon's components: a disk that is nearly full or broken,
// the leases, and the published ports that other programs use.
func (d *nodeDaemon) plugins() []*swarmv1.PluginDescription {
	var all []*swarmv1.PluginDescription
	if disk := d.diskStatus().Disk; disk != extension.DiskOK {
		all = append(all, disk.Plugin())
	}
	all = append(all, d.leases.Plugins()...)
	for _, c := range d.ports.Conflicts() {
		all = append(all, c.Plugin())
	}
	return all
}

// withPlugins adds plugins to a node's description.
func withPlugins(describe describeFunc, plugins func() []*swarmv1.PluginDescription) describeFunc {
	return func(ctx context.Context) (*swarmv1.NodeDescription, error) {
		description, err := describe(ctx)
		if description == nil {
			return nil, err
		}
		description = proto.CloneOf(description)
		description.Engine = cmp.Or(description.GetEngine(), &swarmv1.EngineDescription{})
		description.Engine.Plugins = append(description.Engine.Plugins, plugins()...)
		return description, err
	}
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
	// awaitEngine blocks while the node's tasks cannot be rediscovered.
	awaitEngine func(context.Context)
}

func (k *kernelPorts) awaitTasks(ctx context.Context) {
	k.awaitEngine(ctx)
	if backoff.Sleep(ctx, taskRecoveryTime) == nil && k.plane != nil {
		k.plane.AwaitTasks(ctx)
	}
}

func (k *kernelPorts) forward(all map[ingress.Port]ingress.PortTargets) {
	if k.plane != nil {
		k.plane.ForwardPorts(all)
	}
}

func (k *kernelPorts) forgetClosed(ctx context.Context, targets []netip.AddrPort) error {
	if k.plane == nil {
		return nil
	}
	return k.plane.ForgetClosed(ctx, targets)
}

// enginesAPI is the Docker API of the engines of all nodes. It implements engineproxy.SwarmEngine.
type enginesAPI struct {
	*swarmengine.Engine
	http.Handler
}

func newEnginesAPI(engines *swarmengine.Engine, options dockerapi.Options) enginesAPI {
	options.APIVersion = engines.APIVersion
	return enginesAPI{engines, dockerapi.Routes(options, router.All(engines.Cluster())...)}
}

// clusterCounts adapts a cluster to metrics.Source.
type clusterCounts struct{ *multiengine.Cluster }

func (c clusterCounts) Counts() metrics.Counts { return metrics.Counts(c.Reporter.Stats()) }

// swarmMetrics returns the metrics of a node's swarm.
func swarmMetrics(here *node.Node) metrics.Swarm {
	local := here.Local()
	s := metrics.Swarm{ID: local.SwarmID, NodeID: local.NodeID, Manager: local.Manager, Leader: here.Counts()}
	s.CertificateFrom, s.CertificateTo = here.CertificateValidity()
	return s
}
