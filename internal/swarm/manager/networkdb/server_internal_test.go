package networkdb

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

const (
	running  = swarmv1.TaskState_RUNNING
	assigned = swarmv1.TaskState_ASSIGNED
	ended    = swarmv1.TaskState_SHUTDOWN
)

func leaving(t *swarmv1.Task) *swarmv1.Task {
	t.DesiredState = swarmv1.TaskState_SHUTDOWN
	return t
}

func TestFollow_sendsTheStateAndThenChanges(t *testing.T) {
	m := startManager(t, hasLeader, overlay("red"), node("n1"), node("n2"), task("t1", "n1", running, "red"))
	f := m.follow("n1", "", replica{})
	if first := f.next(); first.GetEpoch() == "" || len(first.GetNetworks()) != 1 || !first.GetNetworks()[0].GetComplete() {
		t.Fatalf("got the first response %v", first)
	}
	m.write(task("t2", "n2", assigned, "red"))
	f.until("there is a second task", func(l replica) bool { return stateOf(l, "red", "t2") == "PRESENT" && l["red"].items["n2"] != nil })
	m.write(task("t2", "n2", running, "red"))
	f.until("task t2 is ready", func(l replica) bool { return stateOf(l, "red", "t2") == "READY" })
	m.write(task("t1", "n1", ended, "red"))
	f.until("the node has left the network", func(l replica) bool { return len(l) == 0 })
}

func TestFollow_resumesFromTheNodesVersions(t *testing.T) {
	m := startManager(t, hasLeader, overlay("red"), overlay("blue"), node("n1"), task("t1", "n1", running, "red"), task("t2", "n1", running, "blue"))
	old := m.follow("n1", "", replica{})
	old.next()
	old.hangUp()
	m.write(task("t2", "n1", ended, "blue"), task("t3", "n1", running, "red"))
	for _, c := range []struct {
		name, epoch string
		complete    bool
	}{{"the same manager", old.epoch, false}, {"another manager", "another", true}} {
		f := m.follow("n1", c.epoch, old.replica.clone())
		var told []*skepv1.NetworkUpdate
		for stateOf(f.replica, "red", "t3") == "" || f.replica["blue"] != nil {
			told = append(told, f.next().GetNetworks()...)
		}
		if told[0].GetComplete() != c.complete {
			t.Errorf("%s: the first update is complete: %v, want %v", c.name, told[0].GetComplete(), c.complete)
		}
		f.hangUp()
	}
}

func TestFollow_newStreamReplacesTheOldOne(t *testing.T) {
	m := startManager(t, hasLeader, overlay("red"), node("n1", "red"))
	old := m.follow("n1", "", replica{})
	old.next()
	m.follow("n1", "", replica{}).next()
	for {
		if _, err := old.stream.Recv(); err != nil {
			if status.Code(err) != codes.Aborted {
				t.Errorf("the older stream ended with %v, want Aborted", err)
			}
			return
		}
	}
}

func TestFollow_refuses(t *testing.T) {
	for _, c := range []struct {
		name, node string
		informed   bool
		want       codes.Code
	}{{"who is no node", "", true, codes.PermissionDenied}, {"without a leader", "n1", false, codes.Unavailable}} {
		m := startManager(t, func() bool { return c.informed }, node("n1"))
		if _, err := m.follow(c.node, "", replica{}).stream.Recv(); status.Code(err) != c.want {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestFollow_endsWithTheServer(t *testing.T) {
	m := startManager(t, hasLeader, node("n1"))
	f := m.follow("n1", "", replica{})
	f.next()
	m.stop()
	for {
		if _, err := f.stream.Recv(); err != nil {
			if status.Code(err) != codes.Unavailable {
				t.Errorf("the stream ended with %v, want Unavailable", err)
			}
			return
		}
	}
}

// A snapshot from the leader replaces the manager's whole store.
func TestFollow_survivesARestoreOfTheStore(t *testing.T) {
	m := startManager(t, hasLeader, overlay("red"), node("n1"), task("t1", "n1", running, "red"))
	f := m.follow("n1", "", replica{})
	f.next()
	leader := &manager{t: t, store: storetest.New(t)}
	leader.write(overlay("red"), node("n1"))
	leader.write(task("t2", "n1", running, "red"))
	var snapshot bytes.Buffer
	_, err := leader.store.View().WriteTo(&snapshot)
	must(t, err)
	must(t, m.store.Restore(&snapshot))
	f.until("another task is there", func(l replica) bool {
		return stateOf(l, "red", "t2") == "READY" && stateOf(l, "red", "t1") == ""
	})
}

func TestSettle_waitsForAllNodesOfTheNetwork(t *testing.T) {
	m := startManager(t, hasLeader, overlay("red"), overlay("blue"), node("n1"), node("n2", "red"), node("n3", "blue"), task("t1", "n1", running, "red"))
	one, two, three := m.follow("n1", "", replica{}), m.follow("n2", "", replica{}), m.follow("n3", "", replica{})
	three.next() // Settle doesn't wait for this node, which applies nothing
	answer := settle(m, "n1", "t1")
	for _, f := range []*client{one, two} {
		f.until("the task runs", func(l replica) bool { return stateOf(l, "red", "t1") == "READY" })
		f.ack()
	}
	m.write(leaving(task("t1", "n1", running, "red")))
	for _, f := range []*client{one, two} {
		f.until("the task is leaving", func(l replica) bool { return stateOf(l, "red", "t1") == "PRESENT" })
		select {
		case got := <-answer:
			t.Fatalf("Settle returned %v before all nodes had acknowledged the change", got)
		default:
		}
		f.ack()
	}
	if got := <-answer; got.err != nil || len(got.GetSilent()) != 0 {
		t.Errorf("Settle returned %v", got)
	}
}

type settled struct {
	*skepv1.SettleResponse
	err error
}

func settle(m *manager, node, task string) <-chan settled {
	answer := make(chan settled, 1)
	ctx := m.as(node)
	go func() {
		r, err := m.api.Settle(ctx, &skepv1.SettleRequest{TaskId: task})
		answer <- settled{r, err}
	}()
	return answer
}

func TestSettle_isForTheNodesOwnTasks(t *testing.T) {
	m := startManager(t, hasLeader, overlay("red"), node("n1"), task("alone", "n1", running), task("gone", "n1", running, "red"), task("other", "n1", running, "red"))
	f := m.follow("n1", "", replica{})
	f.next()
	must(t, m.store.Update(t.Context(), func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("gone")) }))
	f.until("a task was removed", func(l replica) bool { return stateOf(l, "red", "gone") == "" })
	f.ack()
	for _, c := range []struct {
		node, task string
		want       codes.Code
	}{
		{"n1", "alone", codes.OK}, {"n1", "gone", codes.OK}, {"n2", "gone", codes.PermissionDenied},
		{"n2", "alone", codes.PermissionDenied}, {"n1", "none", codes.PermissionDenied}, {"", "none", codes.PermissionDenied},
	} {
		if got := <-settle(m, c.node, c.task); status.Code(got.err) != c.want || len(got.GetSilent()) > 0 {
			t.Errorf("Settle by node %q for task %q: got %v", c.node, c.task, got)
		}
	}
}

func TestFind(t *testing.T) { synctest.Test(t, testFind) }

func testFind(t *testing.T) {
	attachable := func(n *swarmv1.Network) { n.Spec.Attachable = true }
	m := startManager(t, hasLeader, overlay("red", attachable), overlay("blue"),
		overlay("new", attachable, func(n *swarmv1.Network) { n.DriverState = nil }),
		overlay("local", attachable, func(n *swarmv1.Network) { n.Spec.DriverConfig = &swarmv1.Driver{Name: "host"} }))
	for _, c := range []struct {
		name string
		code codes.Code
		says string
	}{
		{"red", codes.OK, ""}, {"red-name", codes.OK, ""},
		{"re", codes.NotFound, "network re not found"}, {"local", codes.OK, ""},
		{"blue", codes.PermissionDenied, "network blue not manually attachable"},
		{"new", codes.Unavailable, "network new has no subnet yet"},
	} {
		r, err := m.api.Find(m.as("n1"), &skepv1.FindRequest{Name: c.name})
		id, _, _ := strings.Cut(c.name, "-")
		if s := status.Convert(err); s.Code() != c.code || s.Message() != c.says || err == nil && r.GetNetwork().GetId() != id {
			t.Errorf("%s: %v, %v", c.name, r, err)
		}
	}
}

func TestFind_waitsForANetworkThatHasJustBeenCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attachable := func(n *swarmv1.Network) { n.Spec.Attachable = true }
		m := startManager(t, hasLeader)
		m.server.cfg.CatchUp = func(context.Context) error {
			m.write(overlay("new", attachable, func(n *swarmv1.Network) { n.DriverState = nil }))
			time.AfterFunc(time.Second, func() { m.write(overlay("new", attachable)) })
			return nil
		}
		r, err := m.api.Find(m.as("n1"), &skepv1.FindRequest{Name: "new"})
		if err != nil || r.GetNetwork().GetDriverState() == nil {
			t.Errorf("got %v, %v; want the network with its subnet", r, err)
		}
	})
}
