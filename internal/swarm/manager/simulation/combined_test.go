package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has the events of combined lives, in which each service draws all labels and settings independently.

// stack is the name of the stack that some services are in.
const stack = "shop"

// schedules are the values of skep.schedule.
var schedules = []string{
	"* * * * *", "*/2 * * * *", "* * * * * running=replace", "*/2 * * * * missed=skip", "@every 40s",
	"@every 30s running=replace",
}

func (w *simulatedSwarm) combinedEvents() []event {
	return []event{
		{6, w.changeLabel}, {3, w.changeUpdateConfig}, {2, w.changeNeeds}, {6, w.deploy}, {2, w.force}, {4, w.rest},
		{4, w.changeContent}, {2, w.changeConfigUse}, {3, w.changePort},
	}
}

// rest lets time pass, so that services scale, tasks move, jobs become due and time limits run out.
func (w *simulatedSwarm) rest() {
	if w.rng.IntN(2) == 0 {
		w.connect()
		w.repairEngine()
		for range w.nodes {
			w.startAgent()
		}
		w.storage.checkConnections()
	}
	w.transcript.logf("nothing happens for a while")
	time.Sleep(w.upTo(80 * time.Second))
}

// combine gives a new service any labels and needs.
func (w *simulatedSwarm) combine(s *swarmv1.ServiceSpec) {
	if w.rng.IntN(4) > 0 {
		s.Annotations.Labels[swarmv1.LabelStack] = stack
	}
	if w.rng.IntN(2) == 0 { // most real services restart without a limit
		s.Task.Restart.Condition, s.Task.Restart.MaxAttempts = swarmv1.RestartPolicy_ANY, 0
		if tasks.IsJob(&swarmv1.Service{Spec: s}) {
			s.Task.Restart.Condition = swarmv1.RestartPolicy_ON_FAILURE
		}
	}
	for _, name := range labelNames(s) {
		w.drawLabel(s, name)
	}
	w.drawNeeds(s)
	if w.rng.IntN(2) == 0 {
		w.useConfig(s)
	}
}

// labelNames returns the labels that a service of this mode may have.
func labelNames(s *swarmv1.ServiceSpec) []string {
	names := []string{skeplabel.After, skeplabel.Run, skeplabel.Strategy, skeplabel.Drain, skeplabel.Ingress}
	if s.GetReplicated() != nil {
		return append(names, skeplabel.Autoscale, skeplabel.Rebalance)
	}
	if tasks.IsJob(&swarmv1.Service{Spec: s}) {
		return append(names, skeplabel.Schedule)
	}
	return names
}

// drawLabel sets a label to a random value, or removes it.
func (w *simulatedSwarm) drawLabel(s *swarmv1.ServiceSpec, name string) {
	var value string
	switch name {
	case skeplabel.After:
		value = w.drawAwaited(s)
	case skeplabel.Run:
		value = pick(w, "", "", "", "", "--gpus 1", "--gpus 2")
	case skeplabel.Strategy:
		value = pick(w, "", "", "", "binpack")
	case skeplabel.Drain:
		value = pick(w, "", "0", "10s")
	case skeplabel.Ingress:
		value = pick(w, "", "local", "cluster")
	case skeplabel.Autoscale:
		value = pick(w, "", "", autoscale, "2-4 cpu=50%", "1-2 cpu=50%")
		if len(s.GetTask().GetContainer().GetMounts()) > 0 {
			return // several replicas may share a volume only if the events for volumes know it
		}
	case skeplabel.Rebalance:
		value = pick(w, "", "1", "2")
	case skeplabel.Schedule:
		value = pick(w, "", pick(w, schedules...))
	}
	if s.Annotations.Labels == nil {
		s.Annotations.Labels = map[string]string{}
	}
	s.Annotations.Labels[name] = value
	if value == "" {
		delete(s.Annotations.Labels, name)
	}
}

// drawAwaited returns a value of skep.after. It may be empty, or make a circle, which the leader refuses.
func (w *simulatedSwarm) drawAwaited(s *swarmv1.ServiceSpec) string {
	var names []string
	for range pick(w, 0, 0, 1, 1, 2) {
		name := w.service().GetSpec().GetAnnotations().GetName()
		if name != "" && name != s.GetAnnotations().GetName() && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// drawNeeds may add something that a node has only once, or a preference for zones.
func (w *simulatedSwarm) drawNeeds(s *swarmv1.ServiceSpec) {
	placement := &swarmv1.Placement{Constraints: s.GetTask().GetPlacement().GetConstraints()}
	switch w.rng.IntN(8) {
	case 0:
		s.Task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: nodeMemory * 6 / 10}}
	case 1:
		if s.GetReplicated() != nil {
			placement.MaxReplicas = 1
			s.Task.Placement = placement
		}
	case 2:
		spread := &swarmv1.PlacementPreference_Spread{Spread: &swarmv1.SpreadOver{SpreadDescriptor: "node.labels.zone"}}
		placement.Preferences = []*swarmv1.PlacementPreference{{Preference: spread}}
		s.Task.Placement = placement
	}
}

// release gives a spec an image with the next number. Most of them accept connections sooner or later.
func (w *simulatedSwarm) release(s *swarmv1.ServiceSpec) {
	does := pick(w, server, server, server, server, slow, slow, lasting, deaf, frail, broken, missing)
	if tasks.IsJob(&swarmv1.Service{Spec: s}) {
		does = pick(w, diligent, diligent, diligent, diligent, diligent, broken)
	}
	w.releases++
	s.Task.GetContainer().Image = fmt.Sprintf("%s:%d", does, w.releases)
}

func (w *simulatedSwarm) changeLabel() {
	w.change("change a label of", func(s *swarmv1.ServiceSpec) { w.drawLabel(s, pick(w, labelNames(s)...)) })
}

func (w *simulatedSwarm) changeNeeds() { w.change("change the needs of", w.drawNeeds) }

func (w *simulatedSwarm) changeUpdateConfig() {
	w.change("change the update settings of", func(s *swarmv1.ServiceSpec) {
		if s.GetUpdate() != nil {
			s.Update = w.updateConfig()
		}
	})
}

func (w *simulatedSwarm) force() {
	w.change("force an update of", func(s *swarmv1.ServiceSpec) { s.Task.ForceUpdate++ })
}

// deploy sends the services of the stack in random order, most of them with a new image, like docker stack deploy.
func (w *simulatedSwarm) deploy() {
	var names []string
	var specs []*swarmv1.ServiceSpec
	for _, i := range w.rng.Perm(w.services) {
		s := w.log.committedStore.View().Services.ByName(serviceName(i))
		if s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack] == "" {
			continue
		}
		spec := proto.CloneOf(s.GetSpec())
		if hasConfig(spec) {
			w.useConfig(spec)
		}
		if w.rng.IntN(5) > 0 {
			w.release(spec)
			names = append(names, serviceName(i))
		}
		specs = append(specs, spec)
	}
	w.rules.onDeploy(specs, names)
	id := fmt.Sprint(time.Now().UnixNano(), w.releases)
	for _, spec := range specs {
		name := spec.GetAnnotations().GetName()
		err := w.request("deploy "+name, func(ctx context.Context, m *manager) error {
			s := m.store.View().Services.ByName(name)
			w.rules.onUpdateRequest(s)
			_, err := m.control.UpdateService(ctx, &swarmv1.UpdateServiceRequest{
				ServiceId: s.GetId(), ServiceVersion: s.GetMeta().GetVersion(), Spec: spec, DeploymentId: id,
			})
			return err
		})
		if err != nil {
			w.rules.forgetDeployment() // the client gives up
			return
		}
		time.Sleep(pick(w, 0, w.upTo(100*time.Millisecond), w.upTo(5*time.Second)))
	}
}
