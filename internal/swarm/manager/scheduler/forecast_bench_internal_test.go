package scheduler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// BenchmarkForecast has 30 nodes, and 60 stacks with 1,020 tasks. Each stack has a database that fails over.
func BenchmarkForecast(b *testing.B) {
	state := storetest.New(b)
	s := New(Config{})
	update := func(change func(*store.Tx) error) {
		if err := state.Update(b.Context(), change); err != nil {
			b.Fatal(err)
		}
	}
	for i := range 30 {
		update(func(tx *store.Tx) error { return tx.Create(capableNode(fmt.Sprint("n", i))) })
	}
	now := time.Now()
	for i := range 60 {
		stack := fmt.Sprint("s", i)
		r := rehearsal{Scheduler: s, planned: protectedStack(stack), homes: map[string]string{stack + "_data": fmt.Sprint("n", i%30)}, now: now}
		for _, step := range r.steps() {
			update(step)
		}
	}
	var answers []*forecast.Stack
	for b.Loop() {
		answers = s.Forecast(state.View(), now)
	}
	for _, answer := range answers {
		if !slices.ContainsFunc(answer.Losses, func(l forecast.Loss) bool { return l.MaxLoss > 0 }) {
			b.Fatalf("the stack %s does not fail over: %q", answer.Name, answer.Sentences())
		}
	}
}

func capableNode(id string) *swarmv1.Node {
	can := extension.Capabilities{
		Skep: true, EngineAPI: "full", MovesVolumes: true, Networks: true,
	}
	return &swarmv1.Node{
		Id: id, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
		Description: &swarmv1.NodeDescription{
			Hostname: id, Resources: &swarmv1.Resources{MemoryBytes: 16 << 30}, Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()},
		},
	}
}

// protectedStack returns a database, and three services with 16 tasks.
func protectedStack(stack string) (all []*swarmv1.Service) {
	for i, replicas := range []uint64{1, 1, 3, 12} {
		name := fmt.Sprint(stack, "_", i)
		container := &swarmv1.ContainerSpec{Image: "app"}
		if i == 0 {
			container.Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: stack + "_data", Target: "/data"}}
		}
		labels := map[string]string{swarmv1.LabelStack: stack, skeplabel.Standby: "1m", skeplabel.Failover: skeplabel.FailoverAuto}
		all = append(all, &swarmv1.Service{Id: name, Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: name, Labels: labels},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}},
			Task: &swarmv1.TaskSpec{
				Runtime:   &swarmv1.TaskSpec_Container{Container: container},
				Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 128 << 20}},
			},
		}})
	}
	return all
}
