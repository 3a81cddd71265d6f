package docker_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// published returns a task in the host's network that accepts connections, with a port published
// by the swarm. open reports whether that port is open.
func published(t *testing.T) (given *swarmv1.Task, open func() bool) {
	t.Helper()
	listen := func() (net.Listener, uint32) {
		l, err := net.Listen("tcp", ":0")
		if err != nil {
			t.Fatal(err)
		}
		return l, uint32(l.Addr().(*net.TCPAddr).Port)
	}
	inside, target := listen()
	t.Cleanup(func() { inside.Close() })
	outside, port := listen()
	outside.Close()
	given = task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
	given.Networks = []*swarmv1.NetworkAttachment{{Network: &swarmv1.Network{Id: "h", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "host"}}}}}
	given.Endpoint = &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{{TargetPort: target, PublishedPort: port}}}
	return given, func() bool {
		c, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
		if err == nil {
			return c.Close() == nil
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			t.Error(err)
		}
		return false
	}
}

func TestIngress_forwardsToATaskFromItsStartUntilItIsStopped(t *testing.T) {
	given, open := published(t)
	engine := newFake(t, "app:1")
	e := run(t, engine)
	if err := e.Prepare(t.Context(), given, nil); err != nil {
		t.Fatal(err)
	}
	if open() {
		t.Error("the port is open before the task runs")
	}
	engine.SetState("web.3.t1", container.State{Status: container.StateRunning, Running: true})
	if _, err := e.Start(t.Context(), given); err != nil {
		t.Fatal(err)
	}
	if !open() {
		t.Error("the port is closed after the task has started")
	}
	asked := make(chan struct{}, 1)
	engine.Handle("POST", "/containers/{id}/stop", func(w http.ResponseWriter, r *http.Request) {
		if open() {
			t.Error("the port is still forwarded to a task that is being stopped")
		}
		asked <- struct{}{}
		engine.Answer(w, r)
	})
	if err := e.Stop(t.Context(), given); err != nil {
		t.Fatal(err)
	}
	<-asked
}

// A restarted agent does not start running tasks again. It only waits for their end.
func TestIngress_forwardsToATaskStartedByAPreviousAgent(t *testing.T) {
	given, open := published(t)
	engine := newFake(t, "app:1")
	e := run(t, engine)
	if err := e.Prepare(t.Context(), given, nil); err != nil {
		t.Fatal(err)
	}
	engine.SetState("web.3.t1", container.State{Status: container.StateRunning, Running: true})
	ctx, cancel := context.WithCancel(t.Context())
	waited := make(chan error, 1)
	go func() { waited <- e.Wait(ctx, given) }()
	for began := time.Now(); !open(); {
		if time.Since(began) > time.Minute {
			t.Fatal("the published port is still closed after a minute")
		}
	}
	cancel()
	if err := <-waited; !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if !open() {
		t.Error("the port is closed while the task runs")
	}
	engine.SetState("web.3.t1", container.State{Status: container.StateExited})
	if err := e.Stop(t.Context(), given); err != nil {
		t.Fatal(err)
	}
	if open() {
		t.Error("the port is open after the task has ended")
	}
}
