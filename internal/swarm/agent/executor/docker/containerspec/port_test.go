package containerspec_test

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestOf_bindsHostPortsOrRejectsTheTask(t *testing.T) {
	port := &swarmv1.PortConfig{PublishedPort: 8099, TargetPort: 80, PublishMode: swarmv1.PortConfig_HOST}
	labels := map[string]string{skeplabel.Publish: "127.0.0.1:8099,[::1]:8099"}
	runtime := &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{}}
	task := &swarmv1.Task{
		Spec:               &swarmv1.TaskSpec{Runtime: runtime},
		Endpoint:           &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{port}},
		ServiceAnnotations: &swarmv1.Annotations{Labels: labels},
	}
	spec, err := containerspec.Of(task)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(spec.Host.PortBindings); got != "map[80/tcp:[{127.0.0.1 8099} {::1 8099}]]" {
		t.Errorf("got the bindings %s", got)
	}

	host := &swarmv1.Network{Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "host"}}}
	task.Networks = []*swarmv1.NetworkAttachment{{Network: host}}
	_, err = containerspec.Of(task)
	if err == nil || !strings.Contains(err.Error(), "on the host network") {
		t.Errorf("on the host network: got %v", err)
	}

	task.Networks, labels[skeplabel.Publish] = nil, "localhost:8099"
	_, err = containerspec.Of(task)
	if err == nil || !strings.Contains(err.Error(), "label skep.publish: want") {
		t.Errorf("with an invalid label: got %v", err)
	}
}
