package node_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const dockerDirs = "dockerstate/testdata/"

func TestRestoreFromDocker_continuesTheSwarmWithoutItsManagers(t *testing.T) {
	t.Parallel()
	key, err := os.ReadFile(dockerDirs + "20.10/unlock-key")
	if err != nil {
		t.Fatal(err)
	}
	m := newMachine(t, "m")
	m.stop()
	request := node.RestoreRequest{Dir: m.dir, Listen: m.addr, Advertise: m.addr}
	if _, err := node.RestoreFromDocker(request, dockerDirs+"20.10", ""); err == nil || !strings.Contains(err.Error(), "--unlock-key-file") {
		t.Errorf("without the unlock key: got error %v", err)
	}
	unlockKey := strings.TrimSpace(string(key))
	restored, err := node.RestoreFromDocker(request, dockerDirs+"20.10", unlockKey)
	if err != nil {
		t.Fatal(err)
	}
	if restored.Term != 2 || restored.Index != 47 || restored.OldAddr != "10.129.0.11:2377" || restored.Here || restored.UnlockKey == "" {
		t.Errorf("restored %+v", restored)
	}
	m.start()
	m.untilState(node.Locked)
	if err := m.Unlock(m.ctx(), unlockKey); err != nil {
		t.Fatal(err)
	}
	m.untilState(node.Active)
	m.untilSecret("password")
	if got := m.cluster().GetId(); got != restored.ClusterID {
		t.Errorf("the cluster ID changed from %s to %s", restored.ClusterID, got)
	}
	managers := 0
	for _, n := range m.nodes() {
		switch {
		case n.GetId() == restored.NodeID:
			managers++
			if n.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN {
				t.Error("the new manager runs tasks, beside the engine of its machine")
			}
		case n.GetRole() != swarmv1.NodeRole_WORKER || n.GetSpec().GetDesiredRole() != swarmv1.NodeRole_WORKER || n.GetCertificate().GetRole() != swarmv1.NodeRole_WORKER:
			t.Errorf("former manager %v", n)
		case n.GetSpec().GetAnnotations().GetLabels()[skeplabel.Takeover] != skeplabel.TakeoverManager:
			t.Errorf("node %s has lost the mark of a former manager", n.GetId())
		}
	}
	if managers != 1 || len(restored.Engines) != 2 {
		t.Errorf("%d new managers, former ones %v", managers, restored.Engines)
	}
}

func TestRestoreFromDocker_writesWorkerDirectoriesForTheEngines(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	restored, err := node.RestoreFromDocker(node.RestoreRequest{Dir: dir}, dockerDirs+"28", "")
	if err != nil {
		t.Fatal(err)
	}
	if restored.Advertise != "10.128.0.11:2377" {
		t.Errorf("the new manager has the address %s, not that of the old one", restored.Advertise)
	}
	for _, engine := range restored.Engines {
		files, err := ca.OpenFiles(filepath.Join(engine.Dir, "certificates"))
		if err != nil {
			t.Fatal(err)
		}
		identity, err := files.Load(nil)
		if err != nil {
			t.Fatal(err)
		}
		if want := (ca.Subject{NodeID: engine.NodeID, ClusterID: restored.ClusterID, Role: swarmv1.NodeRole_WORKER}); identity.Subject() != want {
			t.Errorf("%s: got the certificate of %v, want %v", engine.Hostname, identity.Subject(), want)
		}
		if _, err := os.Stat(filepath.Join(engine.Dir, "raft")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: a worker has no raft log: %v", engine.Hostname, err)
		}
		for file, want := range map[string]string{
			"state.json":        `[{"node_id":"` + restored.NodeID + `","addr":"10.128.0.11:2377"}]`,
			"docker-state.json": `"RemoteAddr":"10.128.0.11:2377"`,
		} {
			if text, err := os.ReadFile(filepath.Join(engine.Dir, file)); err != nil || !strings.Contains(string(text), want) {
				t.Errorf("%s: %s is %s (%v), want %s", engine.Hostname, file, text, err, want)
			}
		}
	}
	if _, err := node.RestoreFromDocker(node.RestoreRequest{Dir: dir}, dockerDirs+"28", ""); err == nil {
		t.Error("RestoreFromDocker overwrote an existing swarm")
	}
}
