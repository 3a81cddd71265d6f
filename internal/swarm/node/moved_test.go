package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

func TestReconnect_joinsASwarmInWhichAllAddressesHaveChanged(t *testing.T) {
	a, b, c, w := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c"), newMachine(t, "w")
	a.initSwarm()
	b.join(a, swarmv1.NodeRole_MANAGER)
	c.join(a, swarmv1.NodeRole_MANAGER)
	w.join(a, swarmv1.NodeRole_WORKER)
	a.untilManagers(a, b, c)
	all := []*machine{a, b, c, w}
	concurrently(all, (*machine).stop)
	for _, m := range all {
		m.addr = newAddr()
		m.start()
	}
	until(t, "all nodes answer", func() bool {
		silent, err := a.Reconnect(a.ctx(), []string{b.addr, c.addr, w.addr})
		return err == nil && len(silent) == 0 || w.Local().State == node.Active
	})
	concurrently(all, func(m *machine) { m.untilState(node.Active) })
	until(t, "the new addresses are committed", func() bool {
		nodes := a.nodes()
		return len(nodes) == len(all) && !slices.ContainsFunc(all[:3], func(m *machine) bool {
			return nodes[m.name].GetManagerStatus().GetAddr() != m.addr
		})
	})
}

// stopWithEmptyLog leaves a manager as if it had stopped just after its join. Its log names no other manager.
func (m *machine) stopWithEmptyLog() {
	m.t.Helper()
	m.stop()
	keys, err := ca.OpenFiles(filepath.Join(m.dir, "certificates"))
	must(m.t, err)
	_, err = keys.Load(nil)
	must(m.t, err)
	files := raftlog.Config{Dir: filepath.Join(m.dir, "raft"), Keys: keys}
	log, state, err := raftlog.Open(files)
	must(m.t, err)
	must(m.t, errors.Join(log.Close(), os.RemoveAll(files.Dir)))
	log, err = raftlog.Create(files, state.Member)
	must(m.t, err)
	must(m.t, log.Close())
}

func TestManager_announcesANewAddressBeforeItHasALog(t *testing.T) {
	t.Parallel()
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	a.initSwarm()
	b.join(a, manager)
	c.join(a, manager)
	a.untilManagers(a, b, c)
	c.stopWithEmptyLog()
	c.addr = newAddr()
	c.start()
	until(t, "the new address is committed", func() bool { return a.nodes()["c"].GetManagerStatus().GetAddr() == c.addr })
}

func TestManager_thatIsDemotedBeforeItHasALogCanBePromotedAgain(t *testing.T) {
	t.Parallel()
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	a.initSwarm()
	b.join(a, manager)
	c.join(a, manager)
	a.untilManagers(a, b, c)
	c.stopWithEmptyLog()
	a.setRole(c, worker)
	a.untilManagers(a, b)
	c.start()
	until(t, "the log is removed", func() bool { return !raftlog.Exists(filepath.Join(c.dir, "raft")) })
	a.setRole(c, manager)
	a.untilManagers(a, b, c)
}

func TestManager_withoutALogJoinsAgainIfItWasDemotedAndPromotedWhileOff(t *testing.T) {
	t.Parallel()
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	a.initSwarm()
	b.join(a, manager)
	c.join(a, manager)
	a.untilManagers(a, b, c)
	c.stopWithEmptyLog()
	a.setRole(c, worker)
	a.untilManagers(a, b)
	a.setRole(c, manager)
	c.start()
	a.untilManagers(a, b, c)
}

func TestReconnect_reachesANodeThatHasJustBeenPromoted(t *testing.T) {
	t.Parallel()
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	a.initSwarm()
	b.join(a, manager)
	c.join(a, manager)
	a.untilManagers(a, b, c)
	// c keeps its manager's certificate, and is left without a log and outside of the quorum.
	c.stop()
	must(t, os.RemoveAll(filepath.Join(c.dir, "raft")))
	a.setRole(c, worker)
	a.untilManagers(a, b)
	a.setRole(c, manager)
	all := []*machine{a, b, c}
	concurrently(all, (*machine).stop)
	for _, m := range all {
		m.addr = newAddr()
		m.start()
	}
	until(t, "all nodes answer", func() bool {
		silent, err := a.Reconnect(a.ctx(), []string{b.addr, c.addr})
		return err == nil && len(silent) == 0
	})
	a.untilManagers(a, b, c)
}

func TestClone_isRefusedAndNamed(t *testing.T) {
	for _, role := range []swarmv1.NodeRole{swarmv1.NodeRole_WORKER, swarmv1.NodeRole_MANAGER} {
		t.Run(role.String(), func(t *testing.T) {
			leader, original := newMachine(t, "leader"), newMachine(t, "original")
			onLeader, onClone := &finding.Set{}, &finding.Set{}
			leader.cfg = func(c *machineConfig) { c.Findings = onLeader }
			leader.restart()
			leader.initSwarm()
			original.join(leader, role)
			original.stop()
			clone := &machine{t: t, name: original.name, dir: filepath.Join(t.TempDir(), "clone"), addr: newAddr()}
			if err := os.CopyFS(clone.dir, os.DirFS(original.dir)); err != nil {
				t.Fatal(err)
			}
			original.start()
			original.untilState(node.Active)

			clone.cfg = func(c *machineConfig) { c.Findings = onClone }
			clone.start()
			t.Cleanup(clone.stop)
			isIdentity := func(f finding.Finding) bool { return f.Check == finding.Identity }
			until(t, "both name the clone", func() bool {
				return slices.ContainsFunc(onClone.List(), isIdentity) && slices.ContainsFunc(onLeader.List(), isIdentity)
			})
			original.stop()
			clone.restart()
			clone.untilState(node.Failed) // also without the original
			original.start()
			original.untilState(node.Active)
			if err := clone.Leave(clone.ctx(), true); err != nil {
				t.Fatal(err)
			}
			if slices.ContainsFunc(onClone.List(), func(f finding.Finding) bool { return f.Check == finding.Quorum }) {
				t.Errorf("the clone advises to remove its original: %v", onClone.List())
			}
			until(t, "the original keeps its role", func() bool {
				n := leader.nodes()[original.name]
				return n != nil && n.GetSpec().GetDesiredRole() == role
			})
			clone.join(leader, swarmv1.NodeRole_WORKER)
		})
	}
}
