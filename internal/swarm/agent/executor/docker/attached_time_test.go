package docker_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestWait_followsTheNameOfAnAttachedContainerWithoutPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t)
		id := engine.AddContainer(enginetest.Container{Name: "first", Running: true})
		engine.Handle("GET", "/networks/office", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"Containers": {%q: {"IPv4Address": "10.0.0.5/24"}}}`, id)
		})
		networks := carrier{held: map[string]bool{"a1": true}, named: make(chan string, 10)}
		e := run(t, engine, func(cfg *docker.Config) { cfg.Carrier = networks })
		office := &swarmv1.Network{Id: "o1", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "office"}}}
		attachment := &swarmv1.Task{
			Id:       "a1",
			Spec:     &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{}}},
			Networks: []*swarmv1.NetworkAttachment{{Network: office, Addresses: []string{"10.0.0.5/24"}}},
		}
		go func() { _ = e.Wait(t.Context(), attachment) }() // it ends with the test
		expect := func(want string, within time.Duration) {
			t.Helper()
			select {
			case got := <-networks.named:
				if got != want {
					t.Errorf("the managers were told the name %s, want %s", got, want)
				}
			case <-time.After(within):
				t.Fatalf("the managers were not told the name %s within %v", want, within)
			}
		}
		expect("first", time.Second)
		time.Sleep(time.Hour)
		if inspects := len(engine.Requests("GET /containers/" + id)); inspects < 1 || inspects > 2 {
			t.Errorf("the container was inspected %d times in an hour, want 1 or 2", inspects)
		}

		engine.AddContainer(enginetest.Container{ID: id, Name: "second", Running: true})
		engine.Emit("container", "rename", id, nil)
		expect("second", time.Second)
		time.Sleep(time.Hour)
		engine.AddContainer(enginetest.Container{ID: id, Name: "without-an-event", Running: true})
		expect("without-an-event", time.Minute)
	})
}
