package control_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestRestoreServices_letsServicesExchangeTheirPorts(t *testing.T) {
	s := newSwarm(t, control.IngressNetwork())
	specOf := func(name string, port uint32) *swarmv1.ServiceSpec {
		spec := webSpec(name, publishing(&swarmv1.PortConfig{TargetPort: 80, PublishedPort: port}))
		spec.Annotations.Labels = map[string]string{swarmv1.LabelStack: "shop"}
		return spec
	}
	for name, port := range map[string]uint32{"web": 80, "proxy": 8080} {
		allocated := store.Copy(s.service(t, specOf(name, port)))
		endpoint := allocated.GetSpec().GetEndpoint()
		allocated.Endpoint = &swarmv1.Endpoint{Spec: endpoint, Ports: endpoint.GetPorts()}
		s.change(t, (*store.Tx).Update, []store.Object{allocated})
	}

	saved := map[string]uint32{"web": 8080, "proxy": 80}
	h := &localvolume.Handover{ID: "restore", Kind: localvolume.RestoreMove, Stacks: []string{"shop"}}
	for name, port := range saved {
		h.Services = append(h.Services, localvolume.Spec{Service: &swarmv1.Service{Spec: specOf(name, port)}})
	}
	if err := s.store.Update(t.Context(), func(tx *store.Tx) error { return s.RestoreServices(tx, h) }); err != nil {
		t.Fatal(err)
	}
	for name, want := range saved {
		got := s.store.View().Services.ByName(name).GetSpec().GetEndpoint().GetPorts()
		if len(got) != 1 || got[0].GetPublishedPort() != want {
			t.Errorf("%s asks for %v, want port %d", name, got, want)
		}
	}
}
