//go:build linux

package swarm_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// TestStockEngines lets a node of skep and a stock engine join each other's swarm.
func TestStockEngines(t *testing.T) {
	s := newCluster(t, 2)
	skep, engine := s.newNode(t, 1), s.newStockNode(2)
	t.Run("managers of skep", func(t *testing.T) {
		longtest.Only(t) // the usual run has TestServicesOnStockEngines
		joinSkep(t, skep, engine)
		skep.docker("swarm", "leave", "--force").ok(t)
	})
	t.Run("managers of Docker", func(t *testing.T) { joinDocker(t, engine, skep) })
}

// joinSkep lets a stock engine join a manager of skep.
func joinSkep(t *testing.T, mgr, engine *node) {
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)

	engine.docker("swarm", "join", "--advertise-addr", engine.addr, "--token", mgr.token(t, "manager"), mgr.addr+":2377").wantError(t, "skep")
	mgr.docker("secret", "ls").ok(t) // raft must still have a quorum
	_ = engine.docker("swarm", "leave", "--force")
	self := mgr.docker("info", "--format", "{{.Swarm.NodeID}}").ok(t)
	for _, id := range strings.Fields(mgr.docker("node", "ls", "-q").ok(t)) {
		if id != self {
			mgr.docker("node", "rm", "--force", id).ok(t)
		}
	}

	engine.join(t, mgr, "worker")
	ready := map[string]string{"n1": "Ready Active Leader", "n2": worker}
	mgr.waitForMembers(t, ready)
	mgr.docker("node", "inspect", "--format", "{{.Description.Engine.EngineVersion}} {{.Status.Addr}}", "n2").wantOutput(t, engine.addr)

	engine.kill(t)
	mgr.waitForMembers(t, map[string]string{"n1": "Ready Active Leader", "n2": "Down Active"})
	engine.start(t)
	mgr.waitForMembers(t, ready)

	engine.docker("swarm", "leave").ok(t)
	mgr.waitForMembers(t, map[string]string{"n1": "Ready Active Leader", "n2": "Down Active"})
	mgr.docker("node", "rm", "n2").ok(t)
	mgr.waitForMembers(t, map[string]string{"n1": "Ready Active Leader"})
}
