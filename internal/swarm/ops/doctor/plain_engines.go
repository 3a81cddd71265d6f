package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// maxPlainEngines is the number of plain engines, and of their networks, that get a finding of their own.
const maxPlainEngines = 10

// PlainEngines returns findings about Docker Engines that have joined the swarm by their own swarm mode. That happens
// if the line that docker swarm init prints is pasted where docker does not talk to skep. Workers return none.
//
// A skep daemon outside the swarm has no certificate, so managers cannot know whether one runs beside such an
// engine. They name each engine until it is removed, or a label says that it is wanted. Engines that have joined
// before skep's first node come from a takeover, and are not named. When the last engine has been removed, they
// name the networks that it leaves behind.
func (d *Doctor) PlainEngines() []finding.Finding {
	s := d.cfg.Node.Store()
	if s == nil {
		return nil
	}
	view := s.View()
	var firstSkep time.Time
	var engines []*swarmv1.Node
	for n := range view.Nodes.All() {
		switch {
		case extension.Stock(n):
			engines = append(engines, n)
		case extension.CapabilitiesOf(n.GetDescription()).Skep && (firstSkep.IsZero() || created(n).Before(firstSkep)):
			firstSkep = created(n)
		}
	}
	hasEngines := slices.ContainsFunc(engines, func(n *swarmv1.Node) bool { return !view.IsRefusedEngine(n) })
	engines = slices.DeleteFunc(engines, func(n *swarmv1.Node) bool {
		isInherited := firstSkep.IsZero() || !created(n).After(firstSkep)
		return isInherited || skeplabel.ExpectsPlainEngine(n.GetSpec().GetAnnotations().GetLabels())
	})
	slices.SortFunc(engines, func(a, b *swarmv1.Node) int { return cmp.Compare(a.GetId(), b.GetId()) })

	var all []finding.Finding
	for _, n := range engines[:min(len(engines), maxPlainEngines)] {
		all = append(all, plainEngineFinding(view, n))
	}
	if more := len(engines) - maxPlainEngines; more > 0 {
		all[maxPlainEngines-1].Cause += fmt.Sprintf(" So have %d more nodes.", more)
	}
	if !hasEngines {
		all = append(all, strandedNetworks(view)...)
	}
	return all
}

// strandedNetworks returns findings about the networks of plain engines, in a swarm that has no such engine.
// It leaves out those that were requested for engines, and those that a takeover is about to convert.
func strandedNetworks(view *store.View) []finding.Finding {
	if view.InTakeover() || extension.MovesTasks(view.Cluster()) {
		return nil
	}
	var names []string
	for n := range view.Networks.All() {
		spec := n.GetSpec()
		isRequested := spec.GetDriverConfig().GetOptions()[extension.OptionCarrier] == extension.CarrierEngines
		if extension.CarrierOf(n) == extension.CarrierEngines && !isRequested && !spec.GetIngress() {
			names = append(names, printable(spec.GetAnnotations().GetName()))
		}
	}
	slices.Sort(names)

	var all []finding.Finding
	for _, name := range names[:min(len(names), maxPlainEngines)] {
		all = append(all, finding.Finding{
			Check: finding.Network,
			Cause: fmt.Sprintf("Network %s is only for plain Docker Engines, and the swarm has none: "+
				"tasks on it wait with \"missing plugin\".", name),
			Remedy: fmt.Sprintf("Remove its services or its stack, run docker network rm %s, and create them anew.",
				name),
		})
	}
	if more := len(names) - maxPlainEngines; more > 0 {
		all[maxPlainEngines-1].Cause += fmt.Sprintf(" So do those on %d more networks.", more)
	}
	return all
}

func plainEngineFinding(view *store.View, n *swarmv1.Node) finding.Finding {
	name := printable(cmp.Or(n.GetDescription().GetHostname(), n.GetId()))
	switch {
	case view.IsRefusedEngine(n):
		return finding.Finding{
			Check: finding.Engine, Node: name,
			Cause: fmt.Sprintf("A plain Docker Engine on %s was refused as a manager, and has left a node behind.",
				name),
			Remedy: fmt.Sprintf("If skep has not joined there yet, run skep socket on there, and join again. "+
				"Remove the old node with docker node rm %s.", n.GetId()),
		}
	case n.GetStatus().GetState() == swarmv1.NodeStatus_DOWN:
		return finding.Finding{
			Check: finding.Engine, Node: name,
			Cause: fmt.Sprintf("The plain Docker Engine on %s is down or has left: "+
				"new overlay networks are only for plain engines until it is removed.", name),
			Remedy: fmt.Sprintf("If it has left, run docker node rm %s. "+
				"If it is to come back, run docker node update --label-add %s=true %[1]s.",
				n.GetId(), skeplabel.PlainEngine),
		}
	}
	return finding.Finding{
		Check: finding.Engine, Node: name,
		Cause: fmt.Sprintf("Node %s has joined as a plain Docker Engine, not with skep: "+
			"new overlay networks are then only for plain engines.", name),
		Remedy: fmt.Sprintf("If skep was meant to join, run on %s: %s. "+
			"Then remove the old node with docker node rm %s. "+
			"After that, docker info names the networks to create anew. "+
			"If it is to stay a plain engine, run docker node update --label-add %s=true %[3]s.",
			name, finding.RejoinCommands, n.GetId(), skeplabel.PlainEngine),
	}
}

// watchEngine logs once when the node's own engine joins a swarm, or is found in another one than the node.
// Only Run calls it.
func (d *Doctor) watchEngine(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	isOff := d.cfg.SwarmModeIsOff != nil && d.cfg.SwarmModeIsOff(ctx)
	d.swarmModeOff.Store(isOff)
	if isOff {
		d.lastEngine = &EngineFacts{}
		d.engine.Store(&EngineStatus{})
		return
	}
	status := d.cfg.Engine(ctx)
	d.engine.Store(&status)
	if status.Version == "" {
		return
	}
	before, now := d.lastEngine, engineFacts(status, d.cfg.Node.Local())
	d.lastEngine = &now
	hasJoined := before != nil && !before.InSwarm
	isForeign := before == nil && !now.SameSwarm // after a takeover, the engine is in the same swarm
	if now.InSwarm && (hasJoined || isForeign) {
		d.cfg.Logger.Warn("this machine's engine is in a swarm by itself, not through skep", "remedy", rejoinRemedy)
	}
}

const rejoinRemedy = "If skep was meant to join, run " + finding.RejoinCommands + ". " +
	"To move a swarm of Docker's to skep, run skep takeover."
