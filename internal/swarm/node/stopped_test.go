package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/transport/rpc/remotes"
)

// Once a manager has a certificate, the others may count it in the quorum, even if it is stopped
// before it has joined Raft.
func TestJoin_continuesAfterAnInterruption(t *testing.T) {
	t.Parallel()
	m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
	m2.cfg = func(c *machineConfig) { c.Advertise = newAddr() } // where nothing listens
	m2.restart()
	m1.initSwarm()
	ended := make(chan error, 1)
	token := m1.cluster().GetRootCa().GetJoinTokens().GetManager()
	go func() {
		ended <- m2.Join(m2.ctx(), node.JoinRequest{RemoteAddrs: []string{m1.addr}, Token: token})
	}()
	until(t, "the node has a certificate", func() bool { return m2.Local().NodeID != "" })
	id := m2.Local().NodeID
	m2.stop()
	if err := <-ended; err == nil {
		t.Error("Join succeeded although the manager is unreachable")
	}
	m2.cfg = nil
	m2.start()
	if err := m2.Join(m2.ctx(), node.JoinRequest{}); !errors.Is(err, node.ErrInSwarm) {
		t.Fatalf("Join after a restart: got error %v, want ErrInSwarm", err)
	}
	m2.untilState(node.Active)
	if again := m2.Local().NodeID; again != id {
		t.Errorf("after the restart the node ID is %[2]s, want %[1]s", id, again)
	}
}

func TestStart_keepsACertificateSavedJustBeforeAStop(t *testing.T) {
	t.Parallel()
	m1, w1 := newMachine(t, "m1"), newMachine(t, "w1")
	m1.initSwarm()
	w1.join(m1, worker)
	id := w1.Local().NodeID
	w1.stop()
	config := filepath.Join(w1.dir, "config")
	text := `{"step": "joining", "listen_addr": "` + w1.addr + `", "advertise_addr": "` + w1.addr + `",
		"join": {"remote_addrs": ["` + m1.addr + `"], "token": "SWMTKN-1-x"}}`
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	w1.cfg = func(c *machineConfig) { c.Join = &node.JoinRequest{} }
	w1.start()
	if err := w1.Join(w1.ctx(), node.JoinRequest{}); !errors.Is(err, node.ErrInSwarm) {
		t.Fatalf("Join after a restart: got error %v, want ErrInSwarm", err)
	}
	w1.untilState(node.Active)
	if again := w1.Local().NodeID; again != id {
		t.Errorf("after the restart the node ID is %[2]s, want %[1]s", id, again)
	}
	if text, err := os.ReadFile(config); err != nil || strings.Contains(string(text), "SWMTKN") {
		t.Errorf("the join token is still in the config file: %v", err)
	}
}

func TestRun_joinsTheConfiguredSwarmInPlaceOfAnUnfinishedJoin(t *testing.T) {
	t.Parallel()
	m1, w1 := newMachine(t, "m1"), newMachine(t, "w1")
	m1.initSwarm()
	w1.stop()
	text := `{"step": "joining", "join": {"remote_addrs": ["` + m1.addr + `"], "token": "SWMTKN-1-x"}}`
	if err := os.WriteFile(filepath.Join(w1.dir, "config"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	token := m1.cluster().GetRootCa().GetJoinTokens().GetWorker()
	w1.cfg = func(c *machineConfig) { c.Join = &node.JoinRequest{RemoteAddrs: []string{m1.addr}, Token: token} }
	w1.start()
	w1.untilState(node.Active)
}

func TestFindNetwork_failsWhileAJoinIsPending(t *testing.T) {
	t.Parallel()
	w1 := newMachine(t, "w1")
	w1.stop()
	text := `{"step": "joining", "join": {"remote_addrs": ["` + w1.addr + `"], "token": "SWMTKN-1-x"}}`
	if err := os.WriteFile(filepath.Join(w1.dir, "config"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	w1.start()
	w1.untilState(node.Pending)
	if _, err := w1.FindNetwork(w1.ctx(), "front"); !errors.Is(err, remotes.ErrNone) {
		t.Errorf("got error %v, want that no manager is known", err)
	}
	if err := w1.Leave(w1.ctx(), false); err != nil {
		t.Errorf("Leave: %v", err)
	}
}
