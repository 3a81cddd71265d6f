package control_test

import (
	"fmt"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// largeSwarm returns a swarm with 100 services of 1,000 running tasks each, on 1,000 nodes.
func largeSwarm(b *testing.B) (s *swarm, services []string) {
	b.Helper()
	s = newSwarm(b)
	for i := range 100 {
		service := s.service(b, webSpec(fmt.Sprintf("web%d", i)))
		services = append(services, service.GetId())
		var objects []store.Object
		for slot := range 1000 {
			objects = append(objects, task(fmt.Sprintf("%05d-%d", slot*7919%100_000, i), service, uint64(slot+1), fmt.Sprintf("n%d", slot), running, running))
		}
		s.add(b, objects...)
	}
	return s, services
}

// The request of docker service ls.
func BenchmarkListServiceStatuses(b *testing.B) {
	s, services := largeSwarm(b)
	for b.Loop() {
		must[*swarmv1.ListServiceStatusesResponse](b)(s.ListServiceStatuses(b.Context(), &swarmv1.ListServiceStatusesRequest{Services: services}))
	}
}

// The requests of docker service ps and docker node ps.
func BenchmarkListTasks(b *testing.B) {
	s, services := largeSwarm(b)
	for name, f := range map[string]*swarmv1.ListTasksRequest_Filters{
		"service":    {ServiceIds: services[:1]},
		"node":       {NodeIds: []string{"n7"}},
		"up to date": {ServiceIds: services[:1], UpToDate: true},
		"all":        {},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				must[*swarmv1.ListTasksResponse](b)(s.ListTasks(b.Context(), &swarmv1.ListTasksRequest{Filters: f}))
			}
		})
	}
}
