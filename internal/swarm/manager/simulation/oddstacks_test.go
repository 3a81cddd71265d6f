package simulation

import (
	"context"
	"maps"
	"slices"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file draws stacks like those of test/oddstacks, and has the commands that make them odder.

// The counts of commands.
const (
	stoppedStacks     = "stops of stacks"
	stoppedServices   = "stops of single services"
	takenDependencies = "dependencies that were stopped or broken"
	scaledToZero      = "services that were scaled to 0"
	scaledToTwo       = "services that were scaled to 2"
)

// oddStack is a stack, with its last snapshot.
type oddStack struct {
	name string
	// protection has the labels skep.standby and skep.failover of its services.
	protection map[string]string
	specs      []*swarmv1.ServiceSpec // as first deployed
	// neighbor is the other stack that mounts one of its volumes, or nil.
	neighbor *oddStack
	saved    *savedStack // nil before the first snapshot
	// wasProtected is set once its verdict has promised a failover.
	wasProtected bool
}

// drawStacks deploys two or three stacks. The first one has a database, which another one may share.
func (w *oddSwarm) drawStacks() {
	for i, name := range []string{"shop", "blog", "wiki"}[:2+w.rng.IntN(2)] {
		s := &oddStack{name: name, protection: w.drawProtection()}
		shape := w.withDatabase
		if i > 0 {
			shape = pick(w.simulatedSwarm, w.withDatabase, w.withoutData, w.withOnlyJobs, w.withOnlyGlobal, w.withBorrowedVolume, w.withFailedDeploy)
		}
		shape(s)
		w.stacks = append(w.stacks, s)
		w.rng.Shuffle(len(s.specs), func(i, j int) { s.specs[i], s.specs[j] = s.specs[j], s.specs[i] })
		for _, spec := range s.specs {
			w.create(spec)
		}
		time.Sleep(w.upTo(10 * time.Second))
	}
	time.Sleep(20 * time.Second)
}

func (w *oddSwarm) drawProtection() map[string]string {
	auto := map[string]string{skeplabel.Standby: "10s", skeplabel.Failover: skeplabel.FailoverAuto}
	return pick(w.simulatedSwarm, nil, map[string]string{skeplabel.Standby: "10s"}, auto, auto, auto, auto)
}

// addSpec adds a service with one replica, which needs a fixed time to become ready.
func (w *oddSwarm) addSpec(s *oddStack, name string, mounts ...*swarmv1.Mount) *swarmv1.ServiceSpec {
	labels := map[string]string{swarmv1.LabelStack: s.name, skeplabel.Compose: "true"}
	maps.Copy(labels, s.protection)
	container := &swarmv1.ContainerSpec{Image: punctual + ":" + pick(w.simulatedSwarm, "0s", "1s", "5s", "25s"), Mounts: mounts}
	spec := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: s.name + "_" + name, Labels: labels},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
	}
	s.specs = append(s.specs, spec)
	return spec
}

func (w *oddSwarm) addJob(s *oddStack, name string, mounts ...*swarmv1.Mount) *swarmv1.ServiceSpec {
	job := w.addSpec(s, name, mounts...)
	job.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{TotalCompletions: 1, MaxConcurrent: 1}}
	job.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ON_FAILURE}
	job.GetTask().GetContainer().Image = diligent + ":1"
	return job
}

// volume returns a mount of the stack's volume.
func (s *oddStack) volume() *swarmv1.Mount {
	return &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: s.name + "_data", Target: "/data"}
}

// withDatabase draws a database and a web server. The web server may wait for the database, and either for a search engine.
func (w *oddSwarm) withDatabase(s *oddStack) {
	db := w.addSpec(s, "db", s.volume())
	web := w.addSpec(s, "web")
	web.GetReplicated().Replicas = pick[uint64](w.simulatedSwarm, 1, 1, 3)
	if w.rng.IntN(3) > 0 {
		web.Annotations.Labels[skeplabel.After] = s.name + "_db"
	}
	if w.rng.IntN(3) > 0 {
		w.addSpec(s, "search")
		pick(w.simulatedSwarm, db, web).Annotations.Labels[skeplabel.After] = s.name + "_search"
	}
}

func (w *oddSwarm) withoutData(s *oddStack) {
	w.addSpec(s, "web").GetReplicated().Replicas = pick[uint64](w.simulatedSwarm, 1, 3)
}

func (w *oddSwarm) withOnlyJobs(s *oddStack) {
	w.addJob(s, "migrate", s.volume())
	nightly := w.addJob(s, "nightly", pick(w.simulatedSwarm, nil, []*swarmv1.Mount{s.volume()})...)
	nightly.Annotations.Labels[skeplabel.Schedule] = "@every 24h"
}

func (w *oddSwarm) withOnlyGlobal(s *oddStack) {
	s.protection = nil // the data of a global service can have no standby
	agent := w.addSpec(s, "agent", s.volume())
	agent.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
	agent.Annotations.Labels["global"] = "true"
}

// withBorrowedVolume draws a service that reads or writes the volume of the first stack, unless another stack already does.
func (w *oddSwarm) withBorrowedVolume(s *oddStack) {
	lender := w.stacks[0]
	if lender.neighbor != nil {
		w.withoutData(s)
		return
	}
	lender.neighbor = s
	s.neighbor = lender
	borrowed := lender.volume()
	borrowed.Readonly = w.rng.IntN(2) == 0
	s.protection = pick(w.simulatedSwarm, nil, lender.protection)
	w.addSpec(s, "app", borrowed)
}

// withFailedDeploy draws a service with data that has never been ready.
func (w *oddSwarm) withFailedDeploy(s *oddStack) {
	w.addSpec(s, "app", s.volume()).GetTask().GetContainer().Image = deaf + ":1"
}

func (w *oddSwarm) servicesOf(s *oddStack) []*swarmv1.Service {
	var all []*swarmv1.Service
	for _, spec := range s.specs {
		all = append(all, w.rules.truth().Services.ByName(spec.GetAnnotations().GetName()))
	}
	return all
}

// anyReplicated returns a replicated service of a stack, or nil.
func (w *oddSwarm) anyReplicated(s *oddStack) *swarmv1.Service {
	all := slices.DeleteFunc(w.servicesOf(s), func(s *swarmv1.Service) bool { return s.GetSpec().GetReplicated() == nil })
	if len(all) == 0 {
		return nil
	}
	return pick(w.simulatedSwarm, all...)
}

func addStop(spec *swarmv1.ServiceSpec) { spec.Annotations.Labels[skeplabel.Stop] = "true" }

func (w *oddSwarm) stopStack(s *oddStack) {
	w.count(stoppedStacks)
	for _, service := range w.servicesOf(s) {
		w.changeService(service, "stop", addStop)
	}
}

func (w *oddSwarm) stopService(s *oddStack) {
	w.count(stoppedServices)
	w.changeService(pick(w.simulatedSwarm, w.servicesOf(s)...), "stop", addStop)
}

func (w *oddSwarm) startStack(s *oddStack) {
	for _, service := range w.servicesOf(s) {
		w.changeService(service, "start", func(spec *swarmv1.ServiceSpec) { delete(spec.GetAnnotations().GetLabels(), skeplabel.Stop) })
	}
}

// scaleService may give a database a second replica, which has a separate volume if it runs on another node.
func (w *oddSwarm) scaleService(s *oddStack) {
	w.changeService(w.anyReplicated(s), "scale", func(spec *swarmv1.ServiceSpec) {
		replicas := pick[uint64](w.simulatedSwarm, 0, 0, 1, 2, 2)
		spec.GetReplicated().Replicas = replicas
		w.count([]string{scaledToZero, "services that were scaled to 1", scaledToTwo}[replicas])
	})
}

func (w *oddSwarm) breakService(s *oddStack) {
	w.changeService(w.anyReplicated(s), "break", makeDeaf)
}

// makeDeaf gives a service an image that never becomes ready.
func makeDeaf(spec *swarmv1.ServiceSpec) { spec.GetTask().GetContainer().Image = deaf + ":1" }

// takeDependency stops or breaks a service that another one waits for. That one goes on until it needs a new task, so the
// result is its node, or nil.
func (w *oddSwarm) takeDependency() *node {
	view := w.rules.truth()
	for _, s := range w.servicesOf(w.stacks[0]) {
		awaited := skeplabel.AfterOf(s.GetSpec().GetAnnotations())
		for t := range view.Tasks.ByService(s.GetId()) {
			if len(awaited) > 0 && tasks.Serves(t) {
				w.changeService(view.Services.ByName(awaited[0]), "take the dependency", pick(w.simulatedSwarm, addStop, makeDeaf))
				w.count(takenDependencies)
				return w.nodeByID(t.GetNodeId())
			}
		}
	}
	return nil
}

// recordOf returns the record of the volume that a stack mounts, or nil if it has none with a home.
func (w *oddSwarm) recordOf(s *oddStack) *localvolume.Record {
	for _, spec := range s.specs {
		for _, m := range spec.GetTask().GetContainer().GetMounts() {
			if r := records.Get(w.rules.truth(), m.GetSource()); w.holder(r) != nil {
				return r
			}
		}
	}
	return nil
}

// moveData asks for a move, which the leader may refuse.
func (w *oddSwarm) moveData(s *oddStack) {
	r := w.recordOf(s)
	if r == nil {
		return
	}
	request := &skepv1.MoveVolumeRequest{Volume: r.Name, Node: w.node().id}
	_ = w.request("move "+r.Name+" to "+request.GetNode(), func(ctx context.Context, m *manager) error {
		_, err := volumeapi.New(m.checker(), nil).Move(ctx, request)
		return err
	})
}

// switchToStandby asks for a failover while the home is up, which the leader may refuse.
func (w *oddSwarm) switchToStandby(s *oddStack) {
	r := w.recordOf(s)
	if r == nil {
		return
	}
	w.site.locked(func() { w.site.hasAsked = true })
	_ = w.request("fail over "+r.Name, func(ctx context.Context, m *manager) error {
		_, err := volumeapi.New(m.checker(), nil).FailOver(ctx, &skepv1.FailOverRequest{Volume: r.Name})
		return err
	})
}
