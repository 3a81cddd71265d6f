package simulation

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// maxServices is the most services that a swarm has at a time.
const maxServices = 4

// event is something that may happen. Its weight is its relative frequency.
type event struct {
	weight int
	happen func()
}

// injectFaults causes random events for about the given time: requests of users, failures of
// machines and networks, leader changes.
func (w *simulatedSwarm) injectFaults(d time.Duration) {
	events := []event{
		{6, w.createService}, {8, w.updateService}, {2, w.rollBack}, {2, w.removeService}, {3, w.scale},
		{3, w.elect}, {2, w.cutOff}, {2, w.connect}, {2, w.restartAgent}, {1, w.stopAgent}, {2, w.startAgent},
		{1, w.switchOff}, {3, w.availability}, {4, w.endTask}, {1, w.failEngine}, {2, w.repairEngine},
		{1, w.slowDown}, {1, w.resetConnections}, {1, w.removeTask}, {2, w.changeZone}, {1, w.replaceNode},
	}
	if w.combined {
		events = append(events, w.combinedEvents()...)
		w.changeContent()
		for range 2 {
			w.createService()
		}
		time.Sleep(w.upTo(20 * time.Second))
		d *= 3
	}
	if w.hasVolumes {
		events = append(events, w.volumeEvents()...)
		time.Sleep(time.Second) // the nodes join
		w.createWithVolumes()
		time.Sleep(time.Second)
	}
	total := 0
	for _, e := range events {
		total += e.weight
	}
	for end := time.Now().Add(d); time.Now().Before(end); {
		n := w.rng.IntN(total)
		for _, e := range events {
			if n -= e.weight; n < 0 {
				e.happen()
				break
			}
		}
		w.storage.checkConnections()
		if w.rng.IntN(3) > 0 {
			time.Sleep(w.upTo(4 * time.Second))
		}
	}
}

// stopFaults repairs everything and causes no more faults.
func (w *simulatedSwarm) stopFaults() {
	w.transcript.logf("no more faults")
	w.log.setHanging(nil)
	w.storage.stopFaults()
	defer w.storage.checkConnections()
	w.network.heal()
	w.network.reset(func(l *connection) bool { return l.isSilent() })
	for _, n := range w.removed {
		n.engine.fail(false)
		n.startAgent()
	}
	for _, n := range w.nodes {
		n.engine.fail(false)
		n.startAgent()
		w.updateNode(n.id, swarmv1.NodeSpec_ACTIVE, "")
	}
}

func (w *simulatedSwarm) upTo(most time.Duration) time.Duration {
	return time.Duration(w.rng.Int64N(int64(most)))
}

func (w *simulatedSwarm) seconds(most int) *durationpb.Duration {
	return durationpb.New(time.Duration(w.rng.IntN(most+1)) * time.Second)
}

func (w *simulatedSwarm) node() *node { return w.nodes[w.rng.IntN(len(w.nodes))] }

// service returns a random existing service, or nil.
func (w *simulatedSwarm) service() *swarmv1.Service {
	view := w.log.committedStore.View()
	if view.Services.Len() == 0 {
		return nil
	}
	// By name, because IDs do not depend on the seed.
	n := w.rng.IntN(w.services)
	for i := range w.services {
		if s := view.Services.ByName(serviceName((n + i) % w.services)); s != nil {
			return s
		}
	}
	return nil
}

func serviceName(n int) string { return fmt.Sprintf("s%d", n+1) }

// request sends a user's request to the leader. It may fail; the log shows whether it succeeded.
func (w *simulatedSwarm) request(what string, f func(ctx context.Context, m *manager) error) error {
	m, _ := w.log.leading()
	if m == nil {
		return errNoLeader
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	err := f(ctx, m)
	if err != nil {
		w.transcript.logf("user: %s: %v", what, err)
	} else {
		w.transcript.logf("user: %s", what)
	}
	return err
}

func (w *simulatedSwarm) createService() {
	if w.log.committedStore.View().Services.Len() >= maxServices {
		return
	}
	name := serviceName(w.services)
	w.services++
	w.create(w.spec(name))
}

func (w *simulatedSwarm) create(spec *swarmv1.ServiceSpec) {
	_ = w.request("create "+spec.GetAnnotations().GetName(), func(ctx context.Context, m *manager) error {
		_, err := m.control.CreateService(ctx, &swarmv1.CreateServiceRequest{Spec: spec})
		return err
	})
}

func (w *simulatedSwarm) spec(name string) *swarmv1.ServiceSpec {
	s := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name, Labels: map[string]string{}},
		Task: &swarmv1.TaskSpec{
			Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{}},
			Restart: &swarmv1.RestartPolicy{
				Condition: pick(w, swarmv1.RestartPolicy_ANY, swarmv1.RestartPolicy_ANY, swarmv1.RestartPolicy_ON_FAILURE, swarmv1.RestartPolicy_NONE),
				Delay:     w.seconds(4), MaxAttempts: pick[uint64](w, 0, 0, 0, 1, 2, 3),
			},
		},
		Endpoint: &swarmv1.EndpointSpec{},
		Update:   w.updateConfig(), Rollback: w.updateConfig(),
	}
	if s.Rollback.FailureAction == swarmv1.UpdateConfig_ROLLBACK {
		s.Rollback.FailureAction = swarmv1.UpdateConfig_PAUSE
	}
	n := uint64(w.rng.IntN(6))
	switch w.rng.IntN(10) {
	case 0:
		s.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{TotalCompletions: n, MaxConcurrent: 1 + uint64(w.rng.IntN(3))}}
	case 1:
		s.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
	case 2, 3:
		s.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
	default:
		s.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: n}}
	}
	service := &swarmv1.Service{Spec: s}
	if tasks.IsGlobal(service) {
		s.Annotations.Labels["global"] = "yes"
	}
	if tasks.IsJob(service) {
		s.Update, s.Rollback = nil, nil
		if s.Task.Restart.Condition == swarmv1.RestartPolicy_ANY {
			s.Task.Restart.Condition = swarmv1.RestartPolicy_ON_FAILURE
		}
	} else {
		w.ports(s)
	}
	w.needs(s)
	w.image(s)
	if w.combined {
		w.combine(s)
	} else {
		w.labels(s)
	}
	return s
}

// labels lets some services move, scale themselves, wait for others or run by the clock. It takes no random numbers, so
// that the seeds that have found faults still mean the same.
func (w *simulatedSwarm) labels(s *swarmv1.ServiceSpec) {
	of := s.Annotations.Labels
	if s.GetReplicated() != nil && w.services%2 == 0 {
		of[skeplabel.Rebalance] = "2"
	}
	if s.GetReplicatedJob() != nil && w.services%2 == 0 {
		of[skeplabel.Schedule] = "* * * * *"
	}
	if scalesItself(s) && w.services%3 != 0 {
		of[skeplabel.Autoscale] = autoscale
	}
	if w.services%5 == 4 {
		of[skeplabel.After] = serviceName(w.services - 3)
	}
}

// ports adds random published ports, some in host mode.
func (w *simulatedSwarm) ports(s *swarmv1.ServiceSpec) {
	port := &swarmv1.PortConfig{TargetPort: 80, Protocol: swarmv1.PortConfig_TCP}
	switch w.rng.IntN(8) {
	case 0, 1:
	case 2:
		port.PublishMode, port.PublishedPort = swarmv1.PortConfig_HOST, uint32(8000+w.services)
		if r := s.GetReplicated(); r != nil {
			r.Replicas = min(r.Replicas, minNodes)
		}
	default:
		return
	}
	s.Endpoint.Ports = []*swarmv1.PortConfig{port}
}

// needs adds requirements that not every node meets.
func (w *simulatedSwarm) needs(s *swarmv1.ServiceSpec) {
	switch n := w.rng.IntN(6); {
	case n == 0 && !hasPort(&swarmv1.Task{Endpoint: &swarmv1.Endpoint{Spec: s.GetEndpoint()}}): // else too few nodes might fit
		s.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.labels.zone" + pick(w, "==a", "!=b")}}
	case n == 1:
		s.Task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: int64(1+w.rng.IntN(4)) << 30}}
	case n == 2:
		s.Task.Networks = []*swarmv1.NetworkAttachmentConfig{{Target: "net"}}
	}
}

func (w *simulatedSwarm) updateConfig() *swarmv1.UpdateConfig {
	return &swarmv1.UpdateConfig{
		Parallelism: uint64(w.rng.IntN(4)), Delay: w.seconds(2), Monitor: w.seconds(5),
		FailureAction: swarmv1.UpdateConfig_FailureAction(w.rng.IntN(3)), Order: swarmv1.UpdateConfig_UpdateOrder(w.rng.IntN(2)),
		MaxFailureRatio: pick[float32](w, 0, 0.3),
	}
}

func pick[T any](w *simulatedSwarm, all ...T) T { return all[w.rng.IntN(len(all))] }

// image sets another image, which may be a broken one.
func (w *simulatedSwarm) image(s *swarmv1.ServiceSpec) {
	if w.combined {
		w.release(s)
		return
	}
	does := pick(w, lasting, lasting, lasting, lasting, frail, broken, missing)
	if tasks.IsJob(&swarmv1.Service{Spec: s}) {
		does = pick(w, diligent, diligent, diligent, broken)
	}
	s.Task.GetContainer().Image = fmt.Sprintf("%s:%d", does, w.rng.IntN(1000))
}

func (w *simulatedSwarm) change(what string, f func(s *swarmv1.ServiceSpec)) {
	w.changeService(w.service(), what, f)
}

// changeService updates s, unless that is nil.
func (w *simulatedSwarm) changeService(s *swarmv1.Service, what string, f func(s *swarmv1.ServiceSpec)) {
	if s == nil {
		return
	}
	spec := proto.CloneOf(s.GetSpec())
	f(spec)
	w.rules.onUpdateRequest(s)
	w.rules.forgetDeployment()
	_ = w.request(what+" "+spec.GetAnnotations().GetName(), func(ctx context.Context, m *manager) error {
		_, err := m.control.UpdateService(ctx, &swarmv1.UpdateServiceRequest{ServiceId: s.GetId(), ServiceVersion: s.GetMeta().GetVersion(), Spec: spec})
		return err
	})
}

func (w *simulatedSwarm) updateService() { w.change("update", w.image) }

func (w *simulatedSwarm) scale() {
	w.change("scale", func(s *swarmv1.ServiceSpec) {
		if r := s.GetReplicated(); r != nil {
			r.Replicas = uint64(w.rng.IntN(6))
			if ports := s.GetEndpoint().GetPorts(); len(ports) > 0 && ports[0].GetPublishMode() == swarmv1.PortConfig_HOST {
				r.Replicas = min(r.Replicas, minNodes)
			}
		}
	})
}

func (w *simulatedSwarm) rollBack() {
	s := w.service()
	if s == nil {
		return
	}
	w.rules.onUpdateRequest(s)
	w.rules.forgetDeployment()
	_ = w.request("roll back "+s.GetSpec().GetAnnotations().GetName(), func(ctx context.Context, m *manager) error {
		_, err := m.control.UpdateService(ctx, &swarmv1.UpdateServiceRequest{
			ServiceId: s.GetId(), ServiceVersion: s.GetMeta().GetVersion(), Spec: s.GetSpec(), Rollback: swarmv1.UpdateServiceRequest_PREVIOUS,
		})
		return err
	})
}

func (w *simulatedSwarm) removeService() {
	if s := w.service(); s != nil {
		w.remove(s)
	}
}

func (w *simulatedSwarm) remove(s *swarmv1.Service) {
	w.rules.forgetDeployment()
	_ = w.request("remove "+s.GetSpec().GetAnnotations().GetName(), func(ctx context.Context, m *manager) error {
		_, err := m.control.RemoveService(ctx, &swarmv1.RemoveServiceRequest{ServiceId: s.GetId()})
		return err
	})
}

func (w *simulatedSwarm) cutOff() {
	n, manager := w.node(), w.managers[w.rng.IntN(len(w.managers))].id
	if w.rng.IntN(2) == 0 {
		w.isolate(n)
		return
	}
	w.transcript.logf("%s and %s are cut off from each other", n.id, manager)
	w.network.partition(n.id, manager, true)
}

func (w *simulatedSwarm) isolate(n *node) {
	w.transcript.logf("%s is cut off", n.id)
	for _, m := range w.managers {
		w.network.partition(n.id, m.id, true)
	}
	w.storage.checkConnections()
}

func (w *simulatedSwarm) connect() {
	w.transcript.logf("all machines are connected")
	w.network.heal()
}

func (w *simulatedSwarm) slowDown() {
	w.transcript.logf("the network is slow")
	w.network.slow(w.upTo(2*time.Second) + usualLatency)
}

func (w *simulatedSwarm) resetConnections() {
	id := w.node().id
	w.transcript.logf("the connections of %s break", id)
	w.network.reset(func(l *connection) bool { return l.node == id })
}

func (w *simulatedSwarm) restartAgent() {
	n := w.node()
	w.transcript.logf("the agent of %s restarts", n.id)
	n.stopAgent()
	n.startAgent()
}

func (w *simulatedSwarm) stopAgent() {
	n := w.node()
	w.transcript.logf("the agent of %s stops", n.id)
	n.stopAgent()
}

func (w *simulatedSwarm) startAgent() {
	for _, n := range w.nodes {
		if n.stop == nil {
			w.transcript.logf("the agent of %s starts", n.id)
			n.startAgent()
			return
		}
	}
}

// switchOff cuts the power of a machine: at once, or during its shutdown, or after that.
func (w *simulatedSwarm) switchOff() {
	n := w.node()
	if patience := pick(w, 0, 0, time.Second, 20*time.Second); patience > 0 && n.stop != nil {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		n.engine.shutsDown.Store(true)
		defer n.engine.shutsDown.Store(false)
		w.transcript.logf("%s shuts down", n.id)
		w.transcript.logf("the shutdown of %s has ended: %v", n.id, n.agent.ShutDown(ctx))
	}
	w.cutPower(n)
}

// cutPower stops the agent and all containers of a machine.
func (w *simulatedSwarm) cutPower(n *node) {
	w.transcript.logf("%s is switched off", n.id)
	n.stopAgent()
	n.engine.killAll()
	if n.fenced != nil {
		n.fenced.clearRunDir()
	}
}

func (w *simulatedSwarm) availability() {
	w.updateNode(w.node().id, pick(w, swarmv1.NodeSpec_ACTIVE, swarmv1.NodeSpec_ACTIVE, swarmv1.NodeSpec_PAUSE, swarmv1.NodeSpec_DRAIN), "")
}

// changeZone moves a node to another zone. The first node keeps its zone.
func (w *simulatedSwarm) changeZone() {
	if n := w.node(); n != w.nodes[0] {
		w.updateNode(n.id, w.log.committedStore.View().Nodes.Get(n.id).GetSpec().GetAvailability(), pick(w, "a", "b"))
	}
}

// updateNode changes a node, and retries until it succeeds, even if the leader changes. Without a
// zone the node keeps its zone.
func (w *simulatedSwarm) updateNode(id string, to swarmv1.NodeSpec_Availability, zone string) {
	for {
		now := w.log.committedStore.View().Nodes.Get(id).GetSpec()
		if was := now.GetAnnotations().GetLabels()["zone"]; now.GetAvailability() == to && (zone == "" || zone == was) {
			return
		}
		err := w.request(fmt.Sprintf("make %s %v, zone %q", id, to, zone), func(ctx context.Context, m *manager) error {
			n := m.store.View().Nodes.Get(id)
			spec := proto.CloneOf(n.GetSpec())
			spec.Availability = to
			if zone != "" {
				spec.Annotations.Labels = map[string]string{"zone": zone}
			}
			_, err := m.control.UpdateNode(ctx, &swarmv1.UpdateNodeRequest{NodeId: id, NodeVersion: n.GetMeta().GetVersion(), Spec: spec})
			return err
		})
		if err != nil {
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func (w *simulatedSwarm) failEngine() {
	n := w.node()
	w.transcript.logf("the engine of %s does not answer", n.id)
	n.engine.fail(true)
}

func (w *simulatedSwarm) repairEngine() {
	for _, n := range w.nodes {
		n.engine.fail(false)
	}
}

// endTask ends a random container, as if its process had exited.
func (w *simulatedSwarm) endTask() {
	n := w.node()
	if running := n.engine.runs(); len(running) > 0 {
		t := running[w.rng.IntN(len(running))]
		w.transcript.logf("%s dies", taskName(t))
		n.engine.End(t.GetId(), &executor.ExitError{Code: 2})
	}
}

// removeTask removes a task, like swarmctl.
func (w *simulatedSwarm) removeTask() {
	for t := range w.log.committedStore.View().Tasks.All() {
		if !tasks.Ended(t) && w.rng.IntN(5) == 0 { // ended tasks count for the restart policy
			_ = w.request("remove task "+taskName(t), func(ctx context.Context, m *manager) error {
				_, err := m.control.RemoveTask(ctx, &swarmv1.RemoveTaskRequest{TaskId: t.GetId()})
				return err
			})
			return
		}
	}
}
