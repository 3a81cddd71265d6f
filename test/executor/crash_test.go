//go:build linux

package executor_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
)

// dropResponse returns the address of a proxy to the engine that drops the response
// to the nth modifying request: the engine has executed it, but the agent does
// not learn the result.
func (s *testEngine) dropResponse(t *testing.T, n int64) (address string, cut *atomic.Bool) {
	t.Helper()
	socket := strings.TrimPrefix(s.machine.Host(), "unix://")
	var calls atomic.Int64
	cut = new(atomic.Bool)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "engine"})
	proxy.FlushInterval = -1
	proxy.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		if cut.Load() {
			return nil, errors.New("cut")
		}
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	proxy.ModifyResponse = func(answer *http.Response) error {
		if answer.Request.Method != http.MethodGet && answer.Request.Method != http.MethodHead && calls.Add(1) == n {
			cut.Store(true)
			return errors.New("cut")
		}
		return nil
	}
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	server := httptest.NewServer(proxy)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return "tcp://" + server.Listener.Addr().String(), cut
}

// step is an action of the agent on a task, in order.
type step struct {
	name string
	do   func(context.Context, executor.Executor, *swarmv1.Task) error
}

func lifecycle() []step {
	files := []executor.File{{Path: "/run/secrets/word", Mode: 0o400, Data: []byte("word")}}
	return []step{
		{"prepare", func(ctx context.Context, e executor.Executor, t *swarmv1.Task) error { return e.Prepare(ctx, t, files) }},
		{"start", func(ctx context.Context, e executor.Executor, t *swarmv1.Task) error {
			return startError(e.Start(ctx, t))
		}},
		{"stop", func(ctx context.Context, e executor.Executor, t *swarmv1.Task) error { return e.Stop(ctx, t) }},
		{"remove", func(ctx context.Context, e executor.Executor, t *swarmv1.Task) error { return e.Remove(ctx, t) }},
	}
}

// agentCrashes kills the agent after each of its requests, and lets a new agent
// continue with the interrupted step.
func agentCrashes(t *testing.T, s *testEngine) {
	for n := int64(1); ; n++ {
		ctx := timeoutContext(t)
		address, cut := s.dropResponse(t, n)
		e, end := s.executor(t, func(c *docker.Config) { c.Address, c.PreferLocal = address, true })
		job := attachTask(attachTask(task("job", "cat", "/run/secrets/word"), ".7", bridge("front", "10.77.1")), ".7", bridge("back", "10.77.2"))
		in := ""
		for _, step := range lifecycle() {
			err := step.do(ctx, e, job)
			if cut.Load() {
				if in = step.name; err == nil {
					t.Errorf("call %d: %s did not return an error for the dropped response", n, in)
				}
				end()
				e, end = s.executor(t, func(c *docker.Config) { c.PreferLocal = true })
				cut.Store(false)     // only one response is dropped
				if in == "prepare" { // it may have left a probe, which a new agent removes
					must(t, e.Configure(ctx, &swarmv1.Node{Id: "node"}))
					must(t, e.Clean(ctx, []*swarmv1.Task{job}))
				}
				err = step.do(ctx, e, job)
			}
			if err != nil {
				t.Fatalf("call %d, in %s: %s: %v", n, in, step.name, err)
			}
			if step.name == "start" {
				must(t, e.Wait(ctx, job))
				if got := readLogs(t, e, job, nil); got != "o word\n" {
					t.Errorf("call %d, in %s: the task's output is %q", n, in, got)
				}
			}
		}
		end()
		if left := slices.Concat(s.containers(t), s.networksLeft(t), s.filesLeft(t)); len(left) > 0 {
			t.Fatalf("call %d, in %s: leftover containers: %v", n, in, left)
		}
		if in == "" {
			if n < 6 {
				t.Errorf("a task takes only %d requests", n)
			}
			return
		}
	}
}

// cleanup checks that a new agent removes what a crashed agent has left, and
// nothing else.
func cleanup(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	users, err := s.engine.ContainerCreate(ctx, client.ContainerCreateOptions{Name: "users", Config: &container.Config{
		Image: tiny, Cmd: []string{"tiny", "sleep"}, Labels: map[string]string{"com.docker.swarm.task": "", "com.docker.swarm.task.id": "x"},
	}})
	must(t, err)
	own, err := s.engine.NetworkCreate(ctx, "own", client.NetworkCreateOptions{Labels: map[string]string{"com.docker.network.swarm.id": "x"}})
	must(t, err)
	e, end := s.executor(t)
	files := []executor.File{{Path: "/word", Data: []byte("word")}}
	kept := attachTask(task("kept", "sleep"), ".7", bridge("front", "10.77.1"))
	left := attachTask(task("left", "sleep"), ".7", bridge("back", "10.77.2"))
	for _, task := range []*swarmv1.Task{kept, left} {
		must(t, e.Prepare(ctx, task, files))
		must(t, startError(e.Start(ctx, task)))
	}
	end()
	e, _ = s.executor(t)
	must(t, e.Configure(ctx, &swarmv1.Node{Id: "node"}))
	must(t, e.Clean(ctx, []*swarmv1.Task{kept}))
	got := slices.Sorted(slices.Values(slices.Concat(s.containers(t), s.networksLeft(t), s.filesLeft(t))))
	want := slices.Sorted(slices.Values([]string{"users", "own", containerName(kept), "front", "node." + kept.GetId()}))
	if !slices.Equal(got, want) {
		t.Errorf("remaining containers: %v, want %v", got, want)
	}
	must(t, e.Clean(ctx, nil))
	_, err = s.engine.ContainerRemove(ctx, users.ID, client.ContainerRemoveOptions{})
	must(t, err)
	_, err = s.engine.NetworkRemove(ctx, own.ID, client.NetworkRemoveOptions{})
	must(t, err)
}

// engineRestarts checks that an engine restart does not end a running task, and
// that the end of a task in the meantime is detected.
func engineRestarts(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	lasting, short := task("lasting", "tick", "50ms"), task("short", "exit", "3", "1s")
	run(t, e, lasting, short)
	before, _, err := e.Status(ctx, lasting)
	must(t, err)
	ends := make(chan string, 2)
	for _, task := range []*swarmv1.Task{lasting, short} {
		go func() { ends <- fmt.Sprint(task.GetServiceAnnotations().GetName(), ": ", e.Wait(ctx, task)) }()
	}
	ticks := make(chan string, 1)
	go func() {
		next := 1
		ends <- fmt.Sprint("logs: ", e.Logs(ctx, lasting, &swarmv1.LogSubscriptionOptions{Follow: true}, func(m *swarmv1.LogMessage) error {
			if want := fmt.Sprintf("tick %d\n", next); string(m.GetData()) != want {
				return fmt.Errorf("%q, not %q", m.GetData(), want)
			}
			next++
			select {
			case ticks <- "":
			default:
			}
			return nil
		}))
	}()
	<-ticks
	must(t, s.lab.Kill(ctx, s.machine.Name))
	if _, err := e.Start(ctx, lasting); err == nil {
		t.Error("the engine is still running")
	}
	time.Sleep(time.Second) // the short task should end while the engine is down; a later end must be detected as well
	must(t, s.lab.Start(ctx, s.machine.Name))
	if end := <-ends; !strings.HasPrefix(end, "short: task: non-zero exit (") {
		t.Errorf("the short task's result is %s", end)
	}
	after, _, err := e.Status(ctx, lasting)
	must(t, err)
	if after.GetPid() != before.GetPid() {
		t.Errorf("the long task changed from %v to %v", before, after)
	}
	for range cap(ticks) + 2 {
		<-ticks
	}
	must(t, e.Stop(ctx, lasting))
	got := []string{<-ends, <-ends}
	slices.Sort(got)
	if !slices.Equal(got, []string{"lasting: <nil>", "logs: <nil>"}) {
		t.Errorf("remaining containers: %v", got)
	}
	remove(t, e, lasting, short)
}
