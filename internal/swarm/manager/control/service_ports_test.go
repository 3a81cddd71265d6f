package control_test

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestCreateService_refusesThePortsOfTheSwarmItself(t *testing.T) {
	const udp, host = swarmv1.PortConfig_UDP, swarmv1.PortConfig_HOST
	for _, c := range []struct {
		port *swarmv1.PortConfig
		want string
	}{
		{&swarmv1.PortConfig{PublishedPort: 2377}, "the swarm's managers listen on it"},
		{&swarmv1.PortConfig{PublishedPort: 4799, Protocol: udp}, "the swarm's networks use it"},
		{&swarmv1.PortConfig{PublishedPort: 4801, Protocol: udp, PublishMode: host}, "the swarm's networks use it"},
		{&swarmv1.PortConfig{PublishedPort: 2377, PublishMode: host}, "<nil>"}, // it may be for workers
		{&swarmv1.PortConfig{PublishedPort: 4799}, "<nil>"},
		{&swarmv1.PortConfig{PublishedPort: 377}, "<nil>"},
	} {
		s := newSwarm(t)
		s.raft.members = map[string]*swarmv1.ManagerStatus{"m": {Addr: "192.0.2.1:2377"}}
		s.add(t, &swarmv1.Network{Id: "ingress", Spec: &swarmv1.NetworkSpec{Annotations: called("ingress"), Ingress: true}})
		c.port.TargetPort = 80
		if _, err := s.tryService(t, webSpec("web", publishing(c.port))); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%v: got %v, want %s", c.port, err, c.want)
		}
	}
}
