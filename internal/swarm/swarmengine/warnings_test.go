package swarmengine

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/labelset"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

func TestSilentEngines_namesANodeThatWasNeverReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, _ := startVolumes(t)
		got := silentEngines([]*engine.Engine{v.engineAt("node://id1"), v.engineAt("node://id2")}, v.directory)
		if len(got) != 1 || !strings.Contains(got[0], "do not answer: n2. This manager has not reached them") {
			t.Errorf("got %q", got)
		}
	})
}

func TestContestedBy_findsPortsThatAServiceTakesOver(t *testing.T) {
	service := func(port uint32, mode swarmv1.PortConfig_PublishMode, labels map[string]string) *swarmv1.Service {
		return &swarmv1.Service{
			Spec:     &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Labels: labels}},
			Endpoint: &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{{PublishedPort: port, PublishMode: mode}}},
		}
	}
	ports := ingressPorts(slices.Values([]*swarmv1.Service{
		service(80, swarmv1.PortConfig_INGRESS, nil),
		service(81, swarmv1.PortConfig_HOST, nil),
		service(82, swarmv1.PortConfig_INGRESS, map[string]string{skeplabel.Publish: "127.0.0.1:82"}),
	}))
	task := labelset.Of(map[string]string{"com.docker.swarm.task": ""})
	for _, c := range []struct {
		port   engine.PublishedPort
		labels labelset.Set
		want   []string
	}{
		{port: engine.PublishedPort{IP: "0.0.0.0", PublicPort: 80, Type: "tcp"}, want: []string{"80/tcp"}},
		{port: engine.PublishedPort{IP: "0.0.0.0", PublicPort: 80, Type: "tcp"}, labels: task},
		{port: engine.PublishedPort{IP: "0.0.0.0", PublicPort: 80, Type: "udp"}},
		{port: engine.PublishedPort{IP: "127.0.0.1", PublicPort: 80, Type: "tcp"}},
		{port: engine.PublishedPort{IP: "0.0.0.0", PublicPort: 81, Type: "tcp"}},
		{port: engine.PublishedPort{IP: "0.0.0.0", PublicPort: 82, Type: "tcp"}},
	} {
		container := &engine.Container{Ports: []engine.PublishedPort{c.port}, Labels: c.labels}
		if got := contestedBy([]*engine.Container{container}, ports); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %q, want %q", c, got, c.want)
		}
	}
}

func TestPausedAmong_namesOnlyPausedTasks(t *testing.T) {
	task, paused := labelset.Of(map[string]string{"com.docker.swarm.task": ""}), engine.ContainerState{Paused: true}
	got := pausedAmong([]*engine.Container{
		{Names: []string{"web.1"}, Labels: task, State: paused},
		{Names: []string{"web.2"}, Labels: task},
		{Names: []string{"users"}, State: paused},
	})
	if !slices.Equal(got, []string{"web.1"}) {
		t.Errorf("got %q", got)
	}
}
