package takeover

import (
	"context"
	"fmt"
	"net"
	"slices"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// maxDryRunSteps ends a dry run with options that allow no progress, such as two equal ports.
const maxDryRunSteps = 1000

// dryRun is a changer that applies the planner's steps to a copy of the swarm, and records them.
// In the copy, all managers are reachable and every change takes effect at once.
type dryRun struct {
	planner

	joins, takesPort, leaves bool // what this machine's skep does
	missing                  int  // machines on which skep has not joined yet
	promoted, demoted        []*api.Node
}

// preview returns a summary of the steps that are left.
func preview(ctx context.Context, s swarm, o Options) ([]string, error) {
	d := &dryRun{}
	d.planner = planner{swarm: &s, Options: o, change: d}
	s.nodes = slices.Clone(s.nodes)
	for _, n := range s.filter(isManager) {
		n.ManagerStatus = new(*n.ManagerStatus)
		n.ManagerStatus.Reachability, n.Spec.Role = api.ReachabilityReachable, api.NodeRoleManager
	}
	for _, n := range s.filter(func(n *api.Node) bool { return !isManager(n) }) {
		n.Spec.Role = api.NodeRoleWorker
	}
	if s.node(s.skep) == nil {
		s.skep = ""
	}
	for range maxDryRunSteps {
		steps := d.next()
		if len(steps) == 0 {
			break
		}
		if steps[0].Do == nil {
			d.assumeOtherMachines()
		} else if err := steps[0].Do(ctx); err != nil {
			return nil, err
		}
	}
	return d.summary(), nil
}

// assumeOtherMachines makes the changes for which this machine waits.
func (d *dryRun) assumeOtherMachines() {
	managers, state := d.skepManagers(), skeplabel.TakeoverReturns
	if !d.Back {
		d.missing, state = d.wanted()-len(managers), skeplabel.TakeoverReady
		d.Managers = len(managers)
	}
	for _, n := range managers {
		n.Spec = withMark(n.Spec, state)
		if d.Back {
			n.ManagerStatus.Addr = net.JoinHostPort(n.Status.Addr, d.OtherPort)
		}
	}
}

func (d *dryRun) summary() (lines []string) {
	add := func(when bool, format string, args ...any) {
		if when {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}
	remark := "; they remain workers, and their tasks go on"
	if d.Back {
		remark = ""
	}
	add(d.joins, "let this machine's skep join as a manager that runs no tasks")
	add(d.missing > 0, "wait for skep on %d more machines: run skep takeover there, too", d.missing)
	add(len(d.promoted) > 0, "promote %s", names(d.promoted))
	add(len(d.demoted) > 0, "demote %s, the leader last%s", names(d.demoted), remark)
	add(d.takesPort, "let this machine's skep take port %s", d.Port)
	add(d.leaves, "leave the swarm with this machine's skep")
	return lines
}

func (d *dryRun) setOpen(_ context.Context, open bool) error {
	d.open = open
	return nil
}

// join adds a worker, which the planner then promotes.
func (d *dryRun) join(context.Context) error {
	n := api.Node{ID: "new"}
	for _, p := range (extension.Capabilities{Skep: true}).Plugins() {
		plugin := api.PluginDescription{Type: p.GetType(), Name: p.GetName()}
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, plugin)
	}
	d.skep, d.nodes = n.ID, append(d.nodes, n)
	return nil
}

func (d *dryRun) updateNode(_ context.Context, n *api.Node, spec api.NodeSpec) error {
	switch {
	case spec.Role == n.Spec.Role:
	case spec.Role == api.NodeRoleWorker:
		d.demoted, n.ManagerStatus = append(d.demoted, n), nil
	case n.ID == d.skep:
		d.joins, n.ManagerStatus = true, reachableAt(n, d.OtherPort)
	default:
		d.promoted, n.ManagerStatus = append(d.promoted, n), reachableAt(n, d.Port)
	}
	n.Spec = spec
	return nil
}

func (d *dryRun) listen(_ context.Context, port string) error {
	own := d.node(d.skep)
	own.ManagerStatus.Addr, d.takesPort = net.JoinHostPort(own.Status.Addr, port), port == d.Port
	return nil
}

func (d *dryRun) leave(context.Context) error {
	d.skep, d.leaves = "", true
	return nil
}

func reachableAt(n *api.Node, port string) *api.ManagerStatus {
	return &api.ManagerStatus{Reachability: api.ReachabilityReachable, Addr: net.JoinHostPort(n.Status.Addr, port)}
}
