package swarmapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
)

// infoTimeout limits how long info waits for the manager. It is short because users run
// info when a swarm does not respond.
const infoTimeout = 5 * time.Second

const twoManagersWarning = "WARNING: Running Swarm in a two-manager configuration. It survives the loss of neither: " +
	"as long as one is away, the swarm cannot be changed. Add a third manager, or demote one."

// Status returns the value of the Swarm header in the response to a ping.
func (s *Router) Status() string {
	local := s.node.Local()
	switch {
	case local.State == "":
		return string(node.Inactive)
	case local.State != node.Active:
		return string(local.State)
	case local.Manager:
		return "active/manager"
	default:
		return "active/worker"
	}
}

// Info returns the swarm's part of /info. It never fails; problems are reported in the
// field Error.
func (s *Router) Info(ctx context.Context) api.Info {
	local := s.node.Local()
	info := api.Info{
		NodeID: local.NodeID, NodeAddr: local.NodeAddr, Error: local.Error,
		LocalNodeState: api.LocalNodeState(cmp.Or(local.State, node.Inactive)), ControlAvailable: local.Manager,
	}
	for _, p := range local.Remotes {
		info.RemoteManagers = append(info.RemoteManagers, api.Peer{NodeID: p.GetNodeId(), Addr: p.GetAddr()})
	}
	slices.SortFunc(info.RemoteManagers, func(a, b api.Peer) int { return cmp.Compare(a.NodeID, b.NodeID) })
	if !local.Manager {
		return info
	}
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	if err := s.addClusterInfo(ctx, &info); err != nil {
		info.Error = err.Error()
	}
	return info
}

// addClusterInfo adds the fields that only a manager knows.
func (s *Router) addClusterInfo(ctx context.Context, info *api.Info) error {
	control, err := s.node.Control(ctx)
	if err != nil {
		return err
	}
	c, err := getCluster(call{ctx: ctx, control: control})
	if err != nil {
		return err
	}
	shown := convert.Cluster(c)
	info.Cluster = &shown.ClusterInfo
	nodes, err := control.ListNodes(ctx, &swarmv1.ListNodesRequest{})
	if err != nil {
		return err
	}
	info.Nodes = len(nodes.GetNodes())
	for _, n := range nodes.GetNodes() {
		if n.GetManagerStatus() != nil {
			info.Managers++
		}
	}
	if info.Managers == 2 {
		info.Warnings = append(info.Warnings, twoManagersWarning)
	}
	info.Warnings = append(info.Warnings, labelWarnings(c, nodes.GetNodes())...)
	info.Warnings = append(info.Warnings, diskWarnings(nodes.GetNodes(), info.NodeID)...)
	info.Warnings = append(info.Warnings, portsInfo(nodes.GetNodes(), info.NodeID)...)
	filters := &swarmv1.ListTasksRequest_Filters{WaitsForVolume: true}
	waiting, err := control.ListTasks(ctx, &swarmv1.ListTasksRequest{Filters: filters})
	if err != nil {
		return err
	}
	info.Warnings = append(info.Warnings, volumeWarnings(waiting.GetTasks())...)
	return nil
}

// volumeWarnings returns a warning for each of the first tasks that wait for the data of a volume, and one for
// the rest. It may modify the slice.
func volumeWarnings(tasks []*swarmv1.Task) []string {
	const limit = 10
	service := func(t *swarmv1.Task) string { return t.GetServiceAnnotations().GetName() }
	slices.SortFunc(tasks, func(a, b *swarmv1.Task) int {
		return cmp.Or(cmp.Compare(service(a), service(b)), cmp.Compare(a.GetSlot(), b.GetSlot()))
	})
	var all []string
	for _, t := range tasks[:min(limit, len(tasks))] {
		all = append(all, fmt.Sprintf("WARNING: Replica %s.%d %s", service(t), t.GetSlot(), t.GetStatus().GetErr()))
	}
	if len(tasks) > limit {
		all = append(all, fmt.Sprintf("WARNING: %d replicas wait for their volumes, of which the first %d are listed. "+
			"See docker service ls, and docker service ps --no-trunc SERVICE.", len(tasks), limit))
	}
	return all
}

// labelWarnings returns the first warnings about labels of the swarm, its nodes and their engines. They are
// part of /info because the responses to updates of these objects have no field for warnings.
func labelWarnings(c *swarmv1.Cluster, nodes []*swarmv1.Node) []string {
	const limit = 10
	var all []string
	add := func(kind, name string, on skeplabel.Object, labels map[string]string) {
		for _, warning := range skeplabel.Warnings(on, labels) {
			all = append(all, fmt.Sprintf("WARNING: %s %s: %s", kind, name, warning))
		}
	}
	add("Swarm", c.GetId(), skeplabel.OnSwarm, c.GetSpec().GetAnnotations().GetLabels())
	for _, n := range nodes {
		d := n.GetDescription()
		add("Node", d.GetHostname(), skeplabel.OnNode, n.GetSpec().GetAnnotations().GetLabels())
		add("Node", d.GetHostname(), skeplabel.OnEngine, d.GetEngine().GetLabels())
		if len(all) >= limit {
			return all[:limit]
		}
	}
	return all
}
