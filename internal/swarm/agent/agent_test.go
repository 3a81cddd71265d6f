package agent_test

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestAgent_registersItsNodeAndReceivesMessages(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "m1", "m2")
	s.node("w1", swarmv1.NodeRole_WORKER)
	s.elect(s.managers[0])
	e := s.join("w1", s.managers[1]) // it forwards the session to the leader
	m := e.nextMessage(t)
	if m.GetNode().GetId() != "w1" || len(m.GetManagers()) != 2 || string(m.GetRootCA()) != string(s.root.Bundle()) || m.GetSessionId() == "" {
		t.Errorf("got the first message %v", m)
	}
	n := s.store.View().Nodes.Get("w1")
	if !ready(n) || n.GetDescription().GetHostname() != "w1.example" || n.GetStatus().GetAddr() != "127.0.0.1" {
		t.Errorf("node: %v", n)
	}
	s.write(func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get("w1"))
		n.Spec = &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_MANAGER}
		return tx.Update(n)
	})
	for e.nextMessage(t).GetNode().GetSpec().GetDesiredRole() != swarmv1.NodeRole_MANAGER {
	}
}

func TestAgent_reportsAChangedDescriptionInTheSameSession(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "m1")
	s.node("w1", swarmv1.NodeRole_WORKER)
	s.elect(s.managers[0])
	e := s.join("w1", s.managers[0])
	first := e.nextMessage(t)
	e.hostname.Store(new("renamed"))
	e.agent.Refresh()
	if again := e.nextMessage(t); again.GetSessionId() != first.GetSessionId() {
		t.Error("the agent started a new session for a changed description")
	}
	s.waitFor("w1", func(n *swarmv1.Node) bool { return n.GetDescription().GetHostname() == "renamed" })
}

func TestAgent_reconnectsAfterALeaderChange(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "m1", "m2", "m3")
	s.node("w1", swarmv1.NodeRole_WORKER)
	s.elect(s.managers[0])
	e := s.join("w1", s.managers...)
	e.nextMessage(t)
	before := s.store.View().Nodes.Get("w1")
	for _, heir := range []int{1, 2, 0} {
		s.depose(s.managers[(heir+2)%3])
		s.elect(s.managers[heir])
		e.nextMessage(t)
	}
	if after := s.store.View().Nodes.Get("w1"); after != before {
		t.Errorf("leader changes modified the node: %v became %v", before, after)
	}
}

func TestAgent_nodeIsDownAfterTheAgentStops(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "m1")
	s.node("w1", swarmv1.NodeRole_WORKER)
	s.elect(s.managers[0])
	s.write(func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get("c"))
		c.Spec = nil // heartbeats are sent every second
		return tx.Update(c)
	})
	e := s.join("w1", s.managers[0])
	e.nextMessage(t)
	e.stop()
	s.waitFor("w1", down)
}

func TestAgent_endsWhenItsNodeWasRemoved(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "m1", "m2")
	s.node("w1", swarmv1.NodeRole_WORKER)
	s.elect(s.managers[0])
	e := s.join("w1", s.managers[1])
	e.nextMessage(t)
	s.write(func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get("c"))
		c.BlacklistedCertificates = map[string]*swarmv1.BlacklistedCertificate{"w1": {}}
		if err := tx.Update(c); err != nil {
			return err
		}
		return tx.Delete(tx.Nodes.Get("w1"))
	})
	if err := <-e.ended; !errors.Is(err, agent.ErrRemoved) {
		t.Errorf("got %v", err)
	}
	if n := s.store.View().Nodes.Get("w1"); n != nil {
		t.Errorf("the agent created its removed node again: %v", n)
	}
}

func TestAgent_keepsTasksRunningDuringALeaderChange(t *testing.T) {
	t.Parallel()
	s, engine := newSwarm(t, "m1", "m2"), sim.New(sim.Timing{})
	s.node("w1", swarmv1.NodeRole_WORKER)
	s.elect(s.managers[0])
	s.joinWith(engine, "w1", s.managers...)
	assign := func(id string) {
		task := newTask(id)
		task.NodeId = "w1"
		s.write(func(tx *store.Tx) error { return tx.Create(task) })
		eventually(t, func() string {
			if task := s.store.View().Tasks.Get(id); task.GetStatus().GetState() != running {
				return task.GetStatus().String() + " is no running task"
			}
			return ""
		})
	}
	assign("a")
	s.depose(s.managers[0])
	s.elect(s.managers[1])
	assign("b")
	s.write(func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("a")) })
	eventually(t, func() string { return cmp.Diff(map[string]bool{"b": true}, set(engine.Running())) })
}
