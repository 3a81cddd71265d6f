package allocator_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func network(name string, spec *swarmv1.NetworkSpec) *swarmv1.Network {
	if spec == nil {
		spec = &swarmv1.NetworkSpec{}
	}
	spec.Annotations = &swarmv1.Annotations{Name: name}
	return &swarmv1.Network{Id: name, Spec: spec}
}

func subnets(configs ...*swarmv1.IPAMConfig) *swarmv1.NetworkSpec {
	return &swarmv1.NetworkSpec{Ipam: &swarmv1.IPAMOptions{Configs: configs}}
}

// web returns a service on the given networks, with published ports.
func web(name string, ports []*swarmv1.PortConfig, networks ...string) *swarmv1.Service {
	task := &swarmv1.TaskSpec{}
	for _, n := range networks {
		task.Networks = append(task.Networks, &swarmv1.NetworkAttachmentConfig{Target: n, Aliases: []string{name + "-alias"}})
	}
	return &swarmv1.Service{Id: name, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name}, Task: task, Endpoint: &swarmv1.EndpointSpec{Ports: ports},
	}}
}

func same(t *testing.T, what string, got, want proto.Message) {
	t.Helper()
	if !proto.Equal(got, want) {
		t.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

func wantError(t *testing.T, err error, sentence string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), sentence) {
		t.Errorf("got %v, want %q", err, sentence)
	}
}
