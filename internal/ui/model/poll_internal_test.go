package model

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
)

// slowManager is a manager of Docker Engine with so many tasks that a list of all takes two seconds.
type slowManager struct {
	serving  sync.WaitGroup
	mu       sync.Mutex
	services []swarm.Service
	tasks    []swarm.Task
	changing time.Duration // time that it has spent on requests
}

// dial returns a connection on which the manager answers one request.
func (m *slowManager) dial(context.Context, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	m.serving.Go(func() {
		defer ours.Close()
		if r, err := http.ReadRequest(bufio.NewReader(ours)); err == nil {
			if response, err := m.answer(r); err == nil {
				defer response.Body.Close()
				_ = response.Write(ours) // the client may have gone
			}
		}
	})
	return theirs, nil
}

func (m *slowManager) answer(r *http.Request) (*http.Response, error) {
	m.mu.Lock()
	var answer any = []string{}
	cost := 10 * time.Millisecond
	switch {
	case strings.HasSuffix(r.URL.Path, "/services"):
		answer, cost = m.services, 40*time.Millisecond
	case strings.HasSuffix(r.URL.Path, "/tasks") && r.URL.Query().Get("filters") == "":
		answer, cost = m.tasks, 2*time.Second
	case strings.HasSuffix(r.URL.Path, "/tasks"):
		var chosen []swarm.Task
		for _, t := range m.tasks {
			if strings.Contains(r.URL.Query().Get("filters"), strconv.Quote(t.ServiceID)) {
				chosen = append(chosen, t)
			}
		}
		answer = chosen
	}
	body, err := json.Marshal(answer)
	m.changing += cost
	m.mu.Unlock()
	time.Sleep(cost)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body)), Header: http.Header{}, Request: r}, err
}

// run runs tasks of the service web.
func (m *slowManager) run(version uint64, tasks ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tasks = nil
	for i, id := range tasks {
		t := swarm.Task{ID: id, ServiceID: "web", Slot: i + 1, DesiredState: "running", Status: swarm.TaskStatus{State: "running"}}
		t.Version.Index = version
		m.tasks = append(m.tasks, t)
	}
	m.services[0].ServiceStatus = &swarm.ServiceStatus{RunningTasks: uint64(len(tasks)), DesiredTasks: uint64(len(tasks))}
}

func (m *slowManager) spent() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changing
}

func TestPoller_seesChangesSoonWithoutListingAllTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		manager := &slowManager{services: []swarm.Service{{ID: "web"}, {ID: "db"}}}
		manager.run(1, "a")
		api, err := client.New(client.WithHost("tcp://manager.invalid:2375"), client.WithDialContext(manager.dial), client.WithAPIVersion("1.51"))
		if err != nil {
			t.Fatal(err)
		}
		m := New(skepclient.New(api), nil)
		s := newSession(m)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.pollSwarm(ctx) }()
		<-s.loaded
		tasks := func() int {
			m.mu.Lock()
			defer m.mu.Unlock()
			return len(m.cluster.tasks)
		}
		time.Sleep(10 * time.Second)
		manager.run(2, "a", "b", "c")
		time.Sleep(2500 * time.Millisecond)
		if n := tasks(); n != 3 {
			t.Errorf("got %d tasks after a change, want 3", n)
		}
		before := manager.spent()
		time.Sleep(time.Hour)
		if spent, limit := manager.spent()-before, time.Hour/20; spent > limit {
			t.Errorf("the manager was busy for %v of an hour, want at most %v", spent, limit)
		}
		cancel()
		<-done
		manager.serving.Wait()
	})
}
