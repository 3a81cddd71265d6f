package node_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/node"
)

// remove deletes a node by force. It retries, because the leader may change meanwhile.
func (m *machine) remove(name string) {
	m.t.Helper()
	var id string
	until(m.t, name+" is found", func() bool {
		id = m.nodes()[name].GetId()
		return id != ""
	})
	until(m.t, name+" is removed", func() bool {
		_, err := m.control().RemoveNode(m.ctx(), &swarmv1.RemoveNodeRequest{NodeId: id, Force: true})
		return err == nil || status.Code(err) == codes.NotFound
	})
}

// Removing a manager while it leaves the quorum is critical: its vote is still needed, and without
// its certificate it cannot vote.
func TestRemove_rightAfterADemotionKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	m1, m2, m3, w1 := newMachine(t, "m1"), newMachine(t, "m2"), newMachine(t, "m3"), newMachine(t, "w1")
	m1.initSwarm()
	m2.join(m1, manager)
	m3.join(m1, manager)
	w1.join(m1, worker)
	m1.setRole(w1, manager)
	m1.untilManagers(m1, m2, m3, w1)
	for _, step := range []struct {
		leaves *machine
		stay   []*machine
	}{
		{w1, []*machine{m2, m1, m3}},
		{m1, []*machine{m2, m3}}, // the leader, which transfers leadership first
		{m3, []*machine{m2}},     // one of two managers is no majority
	} {
		m2.setRole(step.leaves, worker)
		m2.remove(step.leaves.name)
		m2.untilManagers(step.stay...)
	}
	m2.createSecret("new")
}

// A manager may be about to join the quorum when it is demoted again.
func TestRole_promotionRevertedAtOnceLeavesAHealthyWorker(t *testing.T) {
	t.Parallel()
	m1, w1 := newMachine(t, "m1"), newMachine(t, "w1")
	m1.initSwarm()
	w1.join(m1, worker)
	for range 3 {
		m1.setRole(w1, manager)
		m1.setRole(w1, worker)
	}
	m1.createSecret("new")
	until(t, "the node is a healthy worker", func() bool {
		l := w1.Local()
		return m1.nodes()["w1"].GetRole() == worker && l.State == node.Active && l.Error == ""
	})
	m1.setRole(w1, manager)
	m1.untilManagers(m1, w1)
}
