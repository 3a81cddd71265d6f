package swarmengine

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

// Warnings implements engineproxy.SwarmEngine.
func (e *Engine) Warnings() []string {
	moves := e.cluster.Rescheduler
	return slices.Concat(
		e.engines.warnings(), silentEngines(e.cluster.Engines(), &e.engines), e.contestedPorts(),
		e.pausedTasks(), moves.Unrecorded(), moves.FailedMoves(),
	)
}

// silentEngines returns warnings about engines that have stopped answering, and those that never have.
func silentEngines(engines []*engine.Engine, nodes *directory) (warnings []string) {
	var lost, unknown []string
	for _, e := range engines {
		status, node := e.Status(), nodes.attributes(e.Address().String())
		switch {
		case node == nil: // it is being removed
		case status.State == engine.Unhealthy:
			lost = append(lost, node.Name)
		case status.State == engine.Pending && status.Err != nil:
			unknown = append(unknown, node.Name)
		}
	}
	const silent = "The engines of these nodes do not answer: "
	if len(lost) > 0 {
		warnings = append(warnings, silent+state.SomeOf(lost)+". Their containers are counted as they were last "+
			"seen, and commands leave out their images, networks and volumes.")
	}
	if len(unknown) > 0 {
		warnings = append(warnings, silent+state.SomeOf(unknown)+". This manager has not reached them yet, so "+
			"commands leave out their containers, images, networks and volumes.")
	}
	return warnings
}

// pausedTasks returns a warning if users have paused containers of tasks.
func (e *Engine) pausedTasks() []string {
	var names []string
	for _, on := range e.cluster.Engines() {
		names = append(names, pausedAmong(on.Containers())...)
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"These tasks are paused: " + state.SomeOf(names) + ". They count as running, and connections to " +
		"them hang; run docker unpause."}
}

// pausedAmong returns the names of the paused containers that belong to tasks.
func pausedAmong(containers []*engine.Container) (names []string) {
	for _, c := range containers {
		if c.State.Paused && state.IsTaskContainer(c) {
			names = append(names, c.Name())
		}
	}
	return names
}

// contestedPorts returns a warning if services publish ports on all nodes that containers publish, too.
func (e *Engine) contestedPorts() []string {
	held, _ := e.reservations.Held()
	if len(held) == 0 {
		return nil
	}
	ingress := ingressPorts(e.state.Services())
	var contested []string
	for nodeID := range held {
		address, _ := e.engines.addressOfNode(nodeID)
		on := e.cluster.EngineAt(address)
		if on == nil {
			continue
		}
		for _, port := range contestedBy(on.Containers(), ingress) {
			contested = append(contested, port+" on "+on.Name())
		}
	}
	if len(contested) == 0 {
		return nil
	}
	slices.Sort(contested)
	return []string{"These ports are published by both a service and a container: " +
		state.SomeOf(slices.Compact(contested)) + ". Connections from other machines reach the service; " +
		"give one of them another port."}
}

// ingressPorts returns the ports that services publish on all addresses of all nodes, such as 8080/tcp.
func ingressPorts(services iter.Seq[*swarmv1.Service]) map[string]bool {
	ports := map[string]bool{}
	for s := range services {
		bindings, err := skeplabel.PublishOf(s.GetSpec().GetAnnotations())
		if err != nil {
			continue // its ports are closed
		}
		for _, p := range s.GetEndpoint().GetPorts() {
			if p.GetPublishMode() == swarmv1.PortConfig_INGRESS && bindings.Addresses(p) == nil {
				ports[fmt.Sprintf("%d/%s", p.GetPublishedPort(), protocolOf(p))] = true
			}
		}
	}
	return ports
}

// contestedBy returns those of the ports that containers outside of services publish for other machines.
func contestedBy(containers []*engine.Container, ports map[string]bool) (contested []string) {
	for _, c := range slices.DeleteFunc(containers, state.IsTaskContainer) {
		for _, p := range c.Ports {
			port := fmt.Sprintf("%d/%s", p.PublicPort, p.Type)
			address, _ := netip.ParseAddr(p.IP) // engines may list none
			if ports[port] && !address.IsLoopback() {
				contested = append(contested, port)
			}
		}
	}
	return contested
}
