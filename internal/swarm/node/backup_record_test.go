package node_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/node"
)

func TestLastBackup_isKnownToEveryManager(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(shortDir(t), "s")
	m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
	m2.cfg = func(c *machineConfig) { c.ControlSocket = socket }
	m2.restart()
	m1.initSwarm()
	m2.join(m1, manager)
	m1.untilManagers(m1, m2)
	if got := m1.LastBackup(); !got.IsZero() {
		t.Errorf("a new swarm has a backup of %v", got)
	}
	first := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	for _, at := range []time.Time{first, first.Add(time.Hour)} {
		until(t, "the backup is recorded", func() bool { return node.RecordBackup(m2.ctx(), socket, at) == nil })
		until(t, "both managers know it", func() bool { return m1.LastBackup().Equal(at) && m2.LastBackup().Equal(at) })
	}
}
