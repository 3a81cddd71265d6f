package allocator_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestAttach_givesAnEarlierTaskTheAddressesWithThePorts(t *testing.T) {
	lead(t, func(s *swarm) {
		bound := web("web", []*swarmv1.PortConfig{{PublishedPort: 80, PublishMode: swarmv1.PortConfig_HOST}})
		bound.Spec.Annotations.Labels = map[string]string{skeplabel.Publish: "127.0.0.1:80"}
		engine := &swarmv1.EngineDescription{Plugins: extension.Capabilities{Skep: true}.Plugins()}
		current := &swarmv1.Node{Id: "new", Description: &swarmv1.NodeDescription{Engine: engine}}
		s.create(bound, current, &swarmv1.Node{Id: "old"})
		earlier := func(node string) *swarmv1.Task { return tasks.New(nil, web("web", nil), 1, node, time.Now()) }
		task := earlier("new")
		var refused error
		s.change(func(tx *store.Tx) error {
			refused = s.alloc.Attach(tx, earlier("old"))
			return s.alloc.Attach(tx, task)
		})
		wantError(s.T, refused, "node old does not support the label skep.publish of its service")
		same(s.T, "annotations", task.GetServiceAnnotations(), bound.GetSpec().GetAnnotations())
	})
}

// A restore can do this. It removes the allocated ports from the services that it changes.
func TestRun_letsServicesExchangeTheirPortsInOneTransaction(t *testing.T) {
	lead(t, func(s *swarm) {
		publishing := func(name string, port uint32) *swarmv1.Service {
			return web(name, []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: port}})
		}
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), publishing("web", 80), publishing("proxy", 8080))
		exchanged := map[string]uint32{"web": 8080, "proxy": 80}
		s.change(func(tx *store.Tx) error {
			for name, port := range exchanged {
				service := store.Copy(tx.Services.Get(name))
				service.Spec = publishing(name, port).GetSpec()
				service.Endpoint = &swarmv1.Endpoint{VirtualIps: service.GetEndpoint().GetVirtualIps()}
				if err := tx.Update(service); err != nil {
					return err
				}
			}
			return nil
		})
		for name, want := range exchanged {
			got := s.store.View().Services.Get(name).GetEndpoint().GetPorts()
			if len(got) != 1 || got[0].GetPublishedPort() != want {
				s.Errorf("%s has %v, want port %d", name, got, want)
			}
		}
	})
}
