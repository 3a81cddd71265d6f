package scheduler_test

import (
	"sync"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// otherContainers simulates containers outside the swarm.
type otherContainers struct {
	mu      sync.Mutex
	held    map[string]*nodeset.Allocation
	changed chan struct{}
}

func (u *otherContainers) Held() (map[string]*nodeset.Allocation, <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.held, u.changed
}

func (u *otherContainers) hold(held map[string]*nodeset.Allocation) {
	u.mu.Lock()
	defer u.mu.Unlock()
	close(u.changed)
	u.held, u.changed = held, make(chan struct{})
}

func TestRun_respectsContainersOutsideTheSwarm(t *testing.T) {
	port := []*swarmv1.PortConfig{{Protocol: swarmv1.PortConfig_TCP, PublishedPort: 80, PublishMode: swarmv1.PortConfig_HOST}}
	u := &otherContainers{changed: make(chan struct{}), held: map[string]*nodeset.Allocation{"a": {Memory: 3 << 30}, "b": {Ports: port}}}
	s := storetest.New(t)
	fill(t, s, ready("a", memory(4)), ready("b", memory(4)))
	w := start(t, s, scheduler.Config{Others: u})
	w.create(service("big", 2, reserving(3))...)
	if got := on(w.settled().Tasks.All()); got != "b:1" {
		t.Errorf("node a has no free memory: got tasks on %q, want one on b", got)
	}
	web := service("web", 2, &swarmv1.TaskSpec{})
	for _, o := range web[1:] {
		o.(*swarmv1.Task).Endpoint = &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: port}}
	}
	w.create(web...)
	if got := on(w.settled().Tasks.All()); got != "a:1 b:1" {
		t.Errorf("port 80 is in use on node b: got tasks on %q, want one on a", got)
	}
	u.hold(map[string]*nodeset.Allocation{"a": u.held["a"]})
	if got := on(w.until("port 80 of b is free", allPlaced("web")).Tasks.All()); got != "a:1 b:2" {
		t.Errorf("port 80 is free again on node b: got tasks on %q, want a:1 b:2", got)
	}
	u.hold(nil)
	w.until("the memory of a is free", allPlaced("big"))
}

// allPlaced returns a condition that holds when both tasks of a service have a node.
func allPlaced(service string) func(*store.View) bool {
	return func(v *store.View) bool {
		return tasks.Occupies(v.Tasks.Get(service+".1")) && tasks.Occupies(v.Tasks.Get(service+".2"))
	}
}
