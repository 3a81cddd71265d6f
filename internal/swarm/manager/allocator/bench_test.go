package allocator_test

import (
	"fmt"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Measures Attach for tasks of a service with a virtual address and a published port on an overlay
// network.
func BenchmarkAttach(b *testing.B) {
	const nodes = 1000
	s := storetest.New(b)
	a := allocator.New(allocator.Config{Store: s})
	change := func(f func(tx *store.Tx) error) {
		if err := s.Update(b.Context(), f); err != nil {
			b.Fatal(err)
		}
	}
	change(func(tx *store.Tx) error {
		wide := func(name, subnet string, ingress bool) error {
			return tx.Create(&swarmv1.Network{Id: name, Spec: &swarmv1.NetworkSpec{
				Annotations: &swarmv1.Annotations{Name: name}, Ingress: ingress,
				Ipam: &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: subnet}}},
			}})
		}
		for i := range nodes {
			if err := tx.Create(&swarmv1.Node{Id: fmt.Sprint("n", i)}); err != nil {
				return err
			}
		}
		if err := wide("ingress", "10.0.0.0/8", true); err != nil {
			return err
		}
		if err := wide("wide", "11.0.0.0/8", false); err != nil {
			return err
		}
		return tx.Create(&swarmv1.Service{Id: "web", Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "web"},
			Task:        &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "wide"}}},
			Endpoint:    &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80}}},
		}})
	})
	// Each transaction attaches a batch of tasks; only that is measured.
	for b.Loop() {
		b.StopTimer()
		change(func(tx *store.Tx) error {
			service := tx.Services.Get("web")
			batch := make([]*swarmv1.Task, 1000)
			for i := range batch {
				batch[i] = tasks.New(nil, service, 1, fmt.Sprint("n", i%nodes), time.Now())
			}
			b.StartTimer()
			defer b.StopTimer()
			for _, t := range batch {
				if err := a.Attach(tx, t); err != nil {
					return err
				}
			}
			return nil
		})
		b.StartTimer()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/task")
}
