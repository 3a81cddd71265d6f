package rpc_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestAudit_hasChangesAndRefusalsButNoReads(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	log, err := audit.Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower", func(cfg *rpc.ServerConfig) { cfg.Audit = log })
	s.setLeaderTo(follower, leader)
	update := &swarmv1.UpdateNodeRequest{NodeId: "n7", Spec: &swarmv1.NodeSpec{
		Annotations: &swarmv1.Annotations{Name: "seven", Labels: map[string]string{"password": "hunter2"}},
	}}
	asManager := swarmv1.NewControlClient(s.dial(follower, s.identity("m", follower.identity.Subject().ClusterID, manager)))
	asWorker := swarmv1.NewControlClient(s.dial(follower, s.identity("w", follower.identity.Subject().ClusterID, worker)))
	for _, client := range []swarmv1.ControlClient{asManager, asWorker, swarmv1.NewControlClient(follower.local)} {
		_, _ = client.GetNode(within(t), &swarmv1.GetNodeRequest{NodeId: "n7"}) // the log has the outcomes
		_, _ = client.UpdateNode(within(t), update)
	}
	follower.server.GracefulStop() // an entry is written after the response
	text, err := os.ReadFile(path)
	if err != nil || strings.Contains(string(text), "hunter2") {
		t.Fatalf("the log has %s, %v", text, err)
	}
	got := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		var e audit.Entry
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		got[strings.TrimSpace(fmt.Sprintln(e.User, filepath.Base(e.Path), e.Outcome, e.ID, e.Name))] = true
	}
	if want := "map[m UpdateNode ok n7 seven:true w GetNode denied:true w UpdateNode denied:true]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
