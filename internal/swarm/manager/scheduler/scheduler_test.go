package scheduler_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestRun_assignsTasksToNodes(t *testing.T) {
	s := newSwarm(t, ready("a"), ready("b"), ready("c"))
	s.create(service("web", 7, &swarmv1.TaskSpec{})...)
	v := s.settled()
	if got := on(v.Tasks.All()); got != "a:3 b:2 c:2" {
		t.Errorf("got tasks on %s, want a:3 b:2 c:2", got)
	}
	status := v.Tasks.Get("web.1").GetStatus()
	if status.GetState() != swarmv1.TaskState_ASSIGNED || status.GetMessage() != "scheduler assigned task to node" || status.GetTimestamp() == nil {
		t.Errorf("got the status %v", status)
	}
}

func TestRun_continuesAfterALeaderChange(t *testing.T) {
	there := append(service("web", 4, reserving(4)), ready("a"), ready("b"))
	for _, o := range there {
		if task, ok := o.(*swarmv1.Task); ok && task.GetSlot() <= 2 {
			task.NodeId, task.Status = "a", &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
		}
	}
	s := newSwarm(t, there...)
	if got := on(s.settled().Tasks.All()); got != "a:2 b:2" {
		t.Errorf("got tasks on %s, want a:2 b:2", got)
	}
}

func TestRun_startsServicesInTheirOrder(t *testing.T) {
	web := service("web", 1, reserving(1))
	web[0].(*swarmv1.Service).Spec.Annotations.Labels = map[string]string{skeplabel.After: "db"}
	var reported atomic.Bool
	s := start(t, storetest.New(t), scheduler.Config{Confirmed: func(*swarmv1.Task) bool { return reported.Load() }})
	s.create(append(web, ready("a"))...)
	waits := func(reason string) {
		t.Helper()
		s.until(reason, func(v *store.View) bool { return v.Tasks.Get("web.1").GetStatus().GetErr() == reason })
		if cause := s.settled().Tasks.Get("web.1").GetStatus().GetCause(); cause.GetSubject() != "db" {
			t.Errorf("%s: the stored cause is %v", reason, cause)
		}
	}
	waits("waits for service db, which does not exist")
	s.create(service("db", 1, reserving(1))...)
	waits("waits for service db, which has no healthy task")
	s.until("db has a node", func(v *store.View) bool { return tasks.Occupies(v.Tasks.Get("db.1")) })
	s.task("db.1", func(t *swarmv1.Task) { t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING} })
	waits("waits for service db, until its node has reported")
	reported.Store(true)
	s.until("web has a node", func(v *store.View) bool { return tasks.Occupies(v.Tasks.Get("web.1")) })
}

func TestRun_reportsWhyATaskWaitsAndAssignsItLater(t *testing.T) {
	web := service("web", 2, &swarmv1.TaskSpec{
		Resources: reserving(6).GetResources(), Placement: constrained("node.labels.disk==ssd").GetPlacement(),
	})
	for _, c := range []struct {
		name, reason string
		then         func(s *swarm)
	}{
		{"a task ends", "no suitable node (scheduling constraints not satisfied on 2 nodes; insufficient resources on 1 node)", func(s *swarm) {
			s.task("old.1", func(t *swarmv1.Task) { t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_COMPLETE} })
		}},
		{"a task is removed", "", func(s *swarm) {
			s.do(func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("old.1")) })
		}},
		{"a node gets a label", "", func(s *swarm) { s.node("b", label("disk", "ssd")) }},
		{"a node grows", "", func(s *swarm) { s.node("a", memory(64)) }},
		{"a node is added", "", func(s *swarm) { s.create(ready("d", label("disk", "ssd"))) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t, ready("a", label("disk", "ssd")), ready("b"), ready("c"))
			s.create(service("old", 1, constrained("node.id==a"))...)
			s.settled()
			s.task("old.1", func(t *swarmv1.Task) { t.Spec = reserving(3) })
			s.create(web[0], store.Copy(web[1].(*swarmv1.Task)))
			status := s.settled().Tasks.Get("web.1").GetStatus()
			if status.GetState() != swarmv1.TaskState_PENDING || c.reason != "" && status.GetErr() != c.reason {
				t.Errorf("got the status %v, want PENDING with the error %q", status, c.reason)
			}
			c.then(s)
			s.until("the task has a node", func(v *store.View) bool { return tasks.Occupies(v.Tasks.Get("web.1")) })
		})
	}
}

func TestRun_doesNotRepeatReasonsThatStillHold(t *testing.T) {
	s := newSwarm(t, ready("a", memory(1)), ready("b", memory(1)), ready("c", memory(1)))
	s.create(service("web", 50, reserving(2))...)
	before := s.settled().Tasks.Get("web.9").GetMeta().GetVersion().GetIndex()
	s.create(ready("d", memory(1)))
	s.node("a", available(swarmv1.NodeSpec_DRAIN))
	// When this task has a node, earlier changes have been handled.
	s.create(service("late", 1, &swarmv1.TaskSpec{})...)
	v := s.settled()
	if got := v.Tasks.Get("web.9"); got.GetMeta().GetVersion().GetIndex() != before {
		t.Errorf("an unchanged reason was written again: %v", got.GetStatus())
	}
	s.do(func(tx *store.Tx) error {
		for _, id := range []string{"b", "c", "d"} {
			n := store.Copy(tx.Nodes.Get(id))
			available(swarmv1.NodeSpec_DRAIN)(n)
			if err := tx.Update(n); err != nil {
				return err
			}
		}
		return nil
	})
	s.until("the task's status has the new reason", func(v *store.View) bool {
		return v.Tasks.Get("web.9").GetStatus().GetErr() == "no suitable node (4 nodes not available for new tasks)"
	})
}

func TestRun_checksPreassignedTasksOnlyOnTheirNode(t *testing.T) {
	s := newSwarm(t, ready("a"), ready("b", memory(1)))
	global := service("global", 2, reserving(2))
	for i, id := range []string{"a", "b"} {
		global[i+1].(*swarmv1.Task).NodeId = id
	}
	s.create(global...)
	v := s.settled()
	if got := v.Tasks.Get("global.1").GetStatus(); got.GetState() != swarmv1.TaskState_ASSIGNED || got.GetMessage() != "scheduler confirmed task can run on preassigned node" {
		t.Errorf("task on the node with enough resources: got the status %v", got)
	}
	if got := v.Tasks.Get("global.2").GetStatus(); got.GetState() != swarmv1.TaskState_PENDING || got.GetErr() != "no suitable node (insufficient resources on 1 node)" {
		t.Errorf("task on the node without enough resources: got the status %v", got)
	}
	s.node("b", memory(4))
	s.until("the second task has a node", func(v *store.View) bool { return on(v.Tasks.All()) == "a:1 b:1" })
}

func TestRun_ignoresTasksThatAreToStop(t *testing.T) {
	s := newSwarm(t)
	s.create(service("web", 2, &swarmv1.TaskSpec{})...)
	s.settled()
	s.task("web.1", func(t *swarmv1.Task) { t.DesiredState = swarmv1.TaskState_SHUTDOWN })
	s.create(ready("a"))
	v := s.until("the other task has a node", func(v *store.View) bool { return tasks.Occupies(v.Tasks.Get("web.2")) })
	if got := v.Tasks.Get("web.1"); got.GetNodeId() != "" {
		t.Errorf("a task with the desired state shutdown was assigned to node %s", got.GetNodeId())
	}
}

// network allocates addresses until it has none left.
type network struct {
	free  int
	asked []string
}

func (n *network) Attach(_ *store.Tx, t *swarmv1.Task) error {
	n.asked = append(n.asked, t.GetId())
	if n.free == 0 {
		return errors.New("network front has no address left")
	}
	n.free--
	t.Networks = []*swarmv1.NetworkAttachment{{Addresses: []string{"10.0.0.2/24"}}}
	return nil
}

func TestRun_allocatesAddressesInTheSameTransaction(t *testing.T) {
	s := storetest.New(t)
	fill(t, s, ready("a"))
	n := &network{free: 2}
	w := start(t, s, scheduler.Config{Network: n})
	w.create(service("plain", 3, &swarmv1.TaskSpec{})...)
	w.settled()
	w.create(service("web", 3, &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "front"}}})...)
	v := w.settled()
	if got := v.Tasks.Get("web.2"); len(got.GetNetworks()) != 1 || got.GetNodeId() != "a" {
		t.Errorf("got task web.2 as %v, want it on node a with one network", got)
	}
	if got := v.Tasks.Get("web.3"); got.GetStatus().GetErr() != "network front has no address left" || got.GetNodeId() != "" {
		t.Errorf("got task web.3 as %v, want it without a node and with the error of the network", got)
	}
	// Transactions run one at a time, so this does not race with Attach.
	w.do(func(*store.Tx) error { n.free = 1; return nil })
	w.until("the last task has an address", func(v *store.View) bool { return tasks.Occupies(v.Tasks.Get("web.3")) })
	w.stop()
	if slices.ContainsFunc(n.asked, func(id string) bool { return strings.HasPrefix(id, "plain") }) {
		t.Errorf("addresses were requested for tasks without networks: %v", n.asked)
	}
}

func TestRun_usesTheStrategyOfTheClusterOrTheService(t *testing.T) {
	for _, c := range []struct{ cluster, service, want string }{
		{"", "", "a:2 b:2"},
		{"spread", "binpack", "a:4"},
		{"binpack", "", "a:4"},
		{"binpack", "spread", "a:2 b:2"},
		{"", "nonsense", "a:2 b:2"},
	} {
		s := storetest.New(t)
		fill(t, s, ready("a"), ready("b"))
		w := start(t, s, scheduler.Config{Strategy: c.cluster})
		web := service("web", 4, reserving(2))
		if c.service != "" {
			for _, o := range web[1:] {
				o.(*swarmv1.Task).ServiceAnnotations = &swarmv1.Annotations{Labels: map[string]string{"skep.strategy": c.service}}
			}
		}
		w.create(web...)
		if got := on(w.settled().Tasks.All()); got != c.want {
			t.Errorf("cluster strategy %q, service strategy %q: got tasks on %s, want %s", c.cluster, c.service, got, c.want)
		}
	}
}

// Specs may be large, and there may be many of them.
func TestRun_splitsTransactionsThatAreTooLarge(t *testing.T) {
	s := storetest.New(t)
	fill(t, s, ready("a"))
	large := func(id string, size int) *swarmv1.Task {
		return service(id, 1, &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{
			Container: &swarmv1.ContainerSpec{Image: strings.Repeat("x", size)},
		}})[1].(*swarmv1.Task)
	}
	for i, size := range []int{900 << 10, 900 << 10, 10, 10, 900 << 10, 10} {
		fill(t, s, large(fmt.Sprint("s", i), size))
	}
	// The largest task that can be stored has no room for a node ID.
	for size := store.MaxTransaction; ; size -= 10 {
		if s.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(large("largest", size)) }) == nil {
			break
		}
	}
	w := start(t, s, scheduler.Config{})
	v := w.until("all tasks that fit into a transaction are assigned", func(v *store.View) bool { return on(v.Tasks.All()) == "a:6" })
	if got := v.Tasks.Get("largest.1").GetStatus().GetState(); got != swarmv1.TaskState_NEW {
		t.Errorf("a task too large for a transaction is %v, want NEW", got)
	}
}
