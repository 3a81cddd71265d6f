package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func withBoundPort(s *swarmv1.ServiceSpec) {
	s.Annotations.Labels = map[string]string{skeplabel.Publish: "127.0.0.1:80"}
	s.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{
		{PublishedPort: 80, TargetPort: 80, PublishMode: swarmv1.PortConfig_HOST},
	}}
}

func TestBoundPorts_areRefusedOnTheHostNetwork(t *testing.T) {
	spec := &swarmv1.NetworkSpec{Annotations: called("host"), DriverConfig: &swarmv1.Driver{Name: "host"}}
	s := newSwarm(t, &swarmv1.Network{Id: "hostid", Spec: spec})
	_, err := s.tryService(t, webSpec("web", withBoundPort, func(s *swarmv1.ServiceSpec) {
		s.Task.Networks = []*swarmv1.NetworkAttachmentConfig{{Target: "hostid"}}
	}))
	wantError(t, err, codes.InvalidArgument,
		"label skep.publish: on the host network, the task's program chooses the addresses on which it listens")
}
