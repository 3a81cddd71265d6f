package repaircmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/node/backup"
)

func runBackup(args ...string) (string, error) {
	cmd := newBackupCommand()
	var out strings.Builder
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(args)
	err := cmd.Execute()
	return out.String(), err
}

func TestBackup_createsAKeyOnceAndDoesNotPrintIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backup.key")
	out, err := runBackup("--create-key", path)
	if err != nil || strings.Contains(out, "SKEPKEY") {
		t.Fatalf("got %q, %v", out, err)
	}
	first, _ := os.ReadFile(path)
	if _, err := backup.ParseKey(string(first)); err != nil {
		t.Error(err)
	}
	_, err = runBackup("--create-key", path)
	if second, _ := os.ReadFile(path); err == nil || string(second) != string(first) {
		t.Errorf("the key was replaced, or the error is missing: %v", err)
	}
}

func TestBackup_withKeepSucceedsWithoutAManagerOnlyOnWorkers(t *testing.T) {
	t.Setenv(backupKeyEnv, backup.NewKey().Text())
	state, dir := t.TempDir(), filepath.Join(t.TempDir(), "backups")
	run := func() (string, error) { return runBackup("--state-dir", state, "--keep", "3", dir) }
	if _, err := run(); err == nil {
		t.Error("no error for a state directory without a swarm")
	}
	if err := os.WriteFile(filepath.Join(state, "config"), []byte(`{"step": "member"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := run(); err != nil || !strings.Contains(out, "worker") {
		t.Errorf("on a worker: got %q, %v", out, err)
	}
	if err := os.Mkdir(filepath.Join(state, "raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := run(); err == nil || !strings.Contains(err.Error(), "no manager runs here") {
		t.Errorf("on a stopped manager: got error %v", err)
	}
	t.Setenv(backupKeyEnv, "")
	if out, err := run(); err == nil || !strings.Contains(err.Error(), "needs a key") || strings.Contains(out, "SKEPKEY") {
		t.Errorf("without a key: got %q, %v", out, err)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the directory was created without a backup")
	}
}
