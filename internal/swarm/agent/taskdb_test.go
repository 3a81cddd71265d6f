package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestOpenTaskDB_readsVersion1(t *testing.T) {
	dir := t.TempDir()
	text, err := os.ReadFile("testdata/v1.db")
	if err == nil {
		err = os.Mkdir(filepath.Join(dir, "worker"), 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "worker", "tasks.db"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	s, err := openTaskDB(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if len(s.tasks) != 2 || s.node.GetDescription().GetHostname() != "n1" {
		t.Fatalf("node %v with tasks %v", s.node, s.tasks)
	}
	task := s.tasks[0] // the other one is an attachment
	if swarmv1.TaskName(task) != "web.1."+task.GetId() || task.GetStatus().GetState() != swarmv1.TaskState_RUNNING ||
		task.GetStatus().GetContainer().GetContainerId() == "" || len(task.GetNetworks()) != 3 || len(task.GetSpec().GetContainer().GetSecrets()) != 1 {
		t.Errorf("%v", task)
	}
}
