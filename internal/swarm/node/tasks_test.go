package node_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/node"
)

func TestNode_removesUnknownTasksAndAllTasksWhenItLeaves(t *testing.T) {
	t.Parallel()
	engine := sim.New(sim.Timing{})
	run := func(id string) {
		task := &swarmv1.Task{Id: id}
		if err := engine.Prepare(t.Context(), task, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := engine.Start(t.Context(), task); err != nil {
			t.Fatal(err)
		}
	}
	run("of an earlier swarm")
	m1 := newMachine(t, "m1")
	m1.stop()
	m1.cfg = func(c *machineConfig) { c.Executor = engine }
	m1.start()
	m1.initSwarm()
	until(t, "the state of the previous swarm is removed", func() bool { return len(engine.Running()) == 0 })

	run("of this swarm")
	if err := m1.Leave(m1.ctx(), true); err != nil {
		t.Fatal(err)
	}
	if left := engine.Running(); len(left) > 0 {
		t.Errorf("tasks still run after Leave: %v", left)
	}
}

// stuck is an executor that cannot remove a container.
type stuck struct{ *sim.Executor }

func (stuck) Clean(context.Context, []*swarmv1.Task) error {
	return errors.New("remove what was left of task t1: device or resource busy")
}

func TestLeave_namesTheTasksThatAreLeft(t *testing.T) {
	t.Parallel()
	m1 := newMachine(t, "m1")
	m1.stop()
	m1.cfg = func(c *machineConfig) { c.Executor = stuck{sim.New(sim.Timing{})} }
	m1.start()
	m1.initSwarm()
	if err := m1.Leave(m1.ctx(), true); err == nil || !strings.Contains(err.Error(), "task t1: device or resource busy") {
		t.Errorf("Leave = %v", err)
	}
	if l := m1.Local(); l.State != node.Inactive {
		t.Errorf("the node's state is %v, want Inactive", l.State)
	}
}
