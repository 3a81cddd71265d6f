package networkdb

import (
	"fmt"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestHostnamesOf_hasAReportedContainerIDOnlyIfItLooksLikeOne(t *testing.T) {
	for id, want := range map[string]int{"0123456789abcdef": 1, "api.shop.com": 0, "db-primary-a": 0, "0123": 0} {
		container := &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: id}}
		got := hostnamesOf(&swarmv1.Task{Status: &swarmv1.TaskStatus{RuntimeStatus: container}}, nil)
		if len(got) != want {
			t.Errorf("container %s has the names %q, want %d", id, got, want)
		}
	}
}

func TestHostOf_hasATunnelAddressOnlyIfItIsOneMachines(t *testing.T) {
	for address, want := range map[string]bool{
		"10.0.0.1": true, "169.254.0.1": true, "fd00::1": true,
		"127.0.0.1": false, "::ffff:127.0.0.1": false, "0.0.0.0": false, "224.0.0.1": false, "255.255.255.255": false,
		"": false,
	} {
		plugins := []*swarmv1.PluginDescription{{Type: "Network address", Name: address}}
		n := &swarmv1.Node{Description: &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: plugins}}}
		if got := hostOf(n, "red").GetTunnel(); (got != nil) != want {
			t.Errorf("%q gives the tunnel address %v", address, got)
		}
	}
}

func TestIngressPortsOf_neverListsABoundPortAsOpen(t *testing.T) {
	both := &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{PublishedPort: 80}, {PublishedPort: 81}}}
	first := &swarmv1.EndpointSpec{Ports: both.GetPorts()[:1]}
	for _, row := range []struct {
		label string
		spec  *swarmv1.EndpointSpec
		want  string
	}{
		{"127.0.0.1:81", both, "open 80; bound 81 [[127 0 0 1]]; "},
		{"127.0.0.1:80", first, "bound 80 [[127 0 0 1]]; "}, // the allocator has not released 81 yet
		{"localhost:81", both, ""},
	} {
		annotations := &swarmv1.Annotations{Labels: map[string]string{skeplabel.Publish: row.label}}
		open, bound := ingressPortsOf(&swarmv1.Service{
			Spec:     &swarmv1.ServiceSpec{Annotations: annotations, Endpoint: row.spec},
			Endpoint: &swarmv1.Endpoint{Spec: both, Ports: both.GetPorts()},
		})
		got := ""
		for _, p := range open {
			got += fmt.Sprintf("open %d; ", p.GetPublished())
		}
		for _, p := range bound {
			got += fmt.Sprintf("bound %d %v; ", p.GetPublished(), p.GetAddresses())
		}
		if got != row.want {
			t.Errorf("%s: got %q, want %q", row.label, got, row.want)
		}
	}
}
