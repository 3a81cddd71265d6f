package manager

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

func TestRun_keepsTheSwarmOverARestart(t *testing.T) {
	m := found(t, catest.Root(t))
	_, err := swarmv1.NewControlClient(m.connect()).CreateConfig(t.Context(), &swarmv1.CreateConfigRequest{
		Spec: &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: "kept"}, Data: []byte("text")},
	})
	if err != nil {
		t.Fatal(err)
	}
	until(t, "the leader is counted", func() bool { return m.Counts() != nil })
	if c := m.Counts(); c.Configs != 1 || len(c.EachNode) != 1 || c.Managers != (ManagerCounts{Reachable: 1}) {
		t.Errorf("a new swarm has %+v", c)
	}
	m.stop()
	if err := m.result(); err != nil {
		t.Fatalf("Run returns %v after a stop", err)
	}

	again := run(t, m.cfg)
	again.awaitReady()
	until(t, "it leads again", again.Leads)
	if c := again.store.View().Configs; c.Len() != 1 {
		t.Errorf("after a restart there are %d configs, want 1", c.Len())
	}
}

func TestRun_leavesTheSwarmToAnotherLeader(t *testing.T) {
	all := foundThree(t)
	until(t, "one leads", func() bool { return leader(all) != nil })
	old := leader(all)
	old.stop()
	if err := old.result(); err != nil {
		t.Fatalf("Run returns %v after a stop", err)
	}
	others := slices.DeleteFunc(slices.Clone(all), func(m *running) bool { return m == old })
	until(t, "another manager leads, and has stored its own node", func() bool {
		next := leader(others)
		return next != nil && next.store.View().Nodes.Get(next.cfg.Identity.Subject().NodeID) != nil
	})
	for _, m := range others {
		if counts := m.Counts(); counts != nil && !m.Leads() {
			t.Error("a manager that does not lead counts objects, so that metrics have them twice")
		}
	}
}

// leader returns the manager that leads, or nil.
func leader(all []*running) *running {
	for _, m := range all {
		if m.Leads() {
			return m
		}
	}
	return nil
}

func TestRun_endsWhenTheManagerIsRemoved(t *testing.T) {
	all := foundThree(t)
	removed := all[2]
	id := removed.Members()["third"].GetRaftId()
	until(t, "the leader has removed it", func() bool {
		if removed.Leads() { // a busy machine causes elections
			_ = removed.raft.Transfer(t.Context()) // tried again if it fails
		}
		l := leader(all[:2])
		return l != nil && (l.raft.Remove(t.Context(), id) == nil || l.Members()["third"] == nil)
	})
	if err := removed.result(); !errors.Is(err, ErrRemoved) {
		t.Errorf("Run returns %v, want %v", err, ErrRemoved)
	}
	until(t, "the others have forgotten it", func() bool { return len(all[0].Members()) == 2 && len(all[1].Members()) == 2 })
}

func TestRun_saysWhyItCannotStart(t *testing.T) {
	root := catest.Root(t)
	m := found(t, root)
	taken := config(t, root, "second", m)
	taken.Listen = *m.bound.Load()
	for text, cfg := range map[string]Config{
		"choose another address with --listen-addr":    taken,
		"join the other managers: no manager is known": config(t, root, "third", nil),
	} {
		if err := run(t, cfg).result(); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("Run returns %v, want %q", err, text)
		}
	}
}

func TestRun_canBeStoppedWhileItJoins(t *testing.T) {
	cfg := config(t, catest.Root(t), "second", nil)
	joining := make(chan struct{})
	cfg.Join = func(ctx context.Context) (*grpc.ClientConn, func(bool), error) {
		close(joining)
		<-ctx.Done()
		return nil, nil, ctx.Err()
	}
	m := run(t, cfg)
	<-joining
	if err := m.Move(t.Context(), "127.0.0.1:0", "127.0.0.1:1", nil); err == nil || !strings.Contains(err.Error(), "this manager is starting") {
		t.Errorf("Move returns %v while the manager joins", err)
	}
	m.stop()
	if err := m.result(); err != nil {
		t.Errorf("Run returns %v", err)
	}
}

func TestManager_refusesNodesThatWereRemoved(t *testing.T) {
	root := catest.Root(t)
	m := found(t, root)
	ask := func() error {
		conn, done, err := config(t, root, "gone", m).Join(t.Context())
		if err != nil {
			return err
		}
		defer done(true)
		_, err = swarmv1.NewControlClient(conn).ListNodes(t.Context(), &swarmv1.ListNodesRequest{})
		return err
	}
	if err := ask(); err != nil {
		t.Fatalf("a manager that was not removed is refused: %v", err)
	}
	err := m.store.Update(t.Context(), func(tx *store.Tx) error {
		cluster := proto.CloneOf(tx.Clusters.Get("cluster"))
		cluster.BlacklistedCertificates = map[string]*swarmv1.BlacklistedCertificate{"gone": {}}
		return tx.Update(cluster)
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := ask(); err == nil {
		t.Error("a node that was removed can still read the swarm's state")
	}
}
