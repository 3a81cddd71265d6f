//go:build linux

package network

import (
	"testing"
	"testing/synctest"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestAwaitNetworks_waitsUntilTheNodeKnowsTheTask(t *testing.T) {
	overlay := &swarmv1.NetworkSpec{DriverConfig: &swarmv1.Driver{Name: "overlay"}}
	for _, row := range []struct {
		name                 string
		spec                 *swarmv1.NetworkSpec
		silent, arrive, want time.Duration
	}{
		{"the network arrives", overlay, 0, time.Second, time.Second},
		{"it does not", overlay, 0, time.Hour, networksTimeout},
		{"no manager is there", overlay, time.Minute, time.Hour, 0},
		{"ingress", &swarmv1.NetworkSpec{Ingress: true}, 0, time.Hour, 0},
		{"a network of one node", &swarmv1.NetworkSpec{DriverConfig: &swarmv1.Driver{Name: "bridge"}}, 0, time.Hour, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				red := newNetworkView()
				p := &DataPlane{networks: map[string]*networkView{"red": red}, lastMessage: time.Now().Add(-row.silent)}
				defer time.AfterFunc(row.arrive, func() {
					p.mu.Lock()
					defer p.mu.Unlock()
					red.members["web"] = &skepv1.Member{}
					p.applied.Notify()
				}).Stop()
				began := time.Now()
				in := &swarmv1.NetworkAttachment{Network: &swarmv1.Network{Id: "red", Spec: row.spec}}
				p.AwaitNetworks(t.Context(), &swarmv1.Task{Id: "web", Networks: []*swarmv1.NetworkAttachment{in}})
				if took := time.Since(began); took != row.want {
					t.Errorf("waited for %v, want %v", took, row.want)
				}
			})
		})
	}
}
