package repaircmd

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/backup"
)

const dockerFixture = "../../swarm/node/dockerstate/testdata/"

func runRestore(t *testing.T, args ...string) (string, error) {
	t.Helper()
	cmd := newRestoreCommand()
	var out strings.Builder
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(args)
	err := cmd.Execute()
	return out.String(), err
}

func TestRestore_fromDockerSaysWhatToDoNext(t *testing.T) {
	root := t.TempDir()
	dir, state := filepath.Join(root, "swarm"), filepath.Join(t.TempDir(), "skep")
	if err := os.CopyFS(dir, os.DirFS(dockerFixture+"20.10")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(root, "containers"), 0o700); err != nil { // as in the data directory of an engine
		t.Fatal(err)
	}
	out, err := runRestore(t, "--from-docker", dir, "--state-dir", state, "--unlock-key-file", filepath.Join(dir, "unlock-key"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"term 2, entry 47", "higher term", "skep daemon --state-dir " + state + "\n", "Workers look for it at 10.129.0.11:2377",
		"mv " + dir + " " + dir + ".old\n", "Copy these directories there first:\n\n     n2  " + state + "/engines/", "docker swarm unlock",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in\n%s", want, out)
		}
	}
}

func TestRestore_refusesUnclearArguments(t *testing.T) {
	for _, args := range [][]string{
		{},
		{"--from-docker", "x", "file"},
		{"--from-docker", "x", "--key-file", "k"},
		{"--unlock-key-file", "k", "file"},
	} {
		if _, err := runRestore(t, append(args, "--state-dir", t.TempDir())...); err == nil || strings.Contains(err.Error(), "no such file") {
			t.Errorf("%v: got error %v", args, err)
		}
	}
}

func TestRestore_needsTheKeyOfTheBackup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "swarm.backup")
	if err := os.WriteFile(file, []byte("not encrypted with this key"), 0o600); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]string{
		"":                     "restoring a backup needs its key: provide it with --key-file",
		backup.NewKey().Text(): "restore " + file + ": ",
	} {
		t.Setenv(backupKeyEnv, key)
		state := filepath.Join(t.TempDir(), "skep")
		if _, err := runRestore(t, "--state-dir", state, "--advertise-addr", "127.0.0.1", file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
		if _, err := os.Stat(filepath.Join(state, "raft")); err == nil {
			t.Error("a failed restore leaves a swarm behind")
		}
	}
}

func TestRestore_leadsFromTheNameOfAStackToSnapshots(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("project", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, stack := range map[string]string{"shop": "shop", "project": "project", "swarm.backup": "STACK"} {
		_, err := runRestore(t, "--state-dir", t.TempDir(), name)
		if err == nil || !strings.HasSuffix(err.Error(), "skep snapshot restore "+stack) {
			t.Errorf("%s: got error %v", name, err)
		}
	}
}

func TestRestoreSummary_warnsOfTheOldManagers(t *testing.T) {
	got := restoreSummary(&node.Restored{ClusterID: "c1", Nodes: 3, Services: 2, Managers: []string{"node1", "node2"}, UnlockKey: "SWMKEY-1-x"}, "/state", false)
	for _, want := range []string{"/state: 3 nodes, 2 services.", "Do not start these previous managers with their old state:\n  node1\n  node2\n", "--show-unlock-key", "no volumes", "skep snapshot restore"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
}

func TestBackup_leavesNoFileWhenItFails(t *testing.T) {
	t.Setenv(backupKeyEnv, "")
	dir := t.TempDir()
	cmd := newBackupCommand()
	var out strings.Builder
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs([]string{"--state-dir", t.TempDir(), filepath.Join(dir, "swarm.backup")})
	if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), "no manager runs here") {
		t.Errorf("got error %v", err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 || strings.Contains(out.String(), "is encrypted with this key") {
		t.Errorf("without a backup there are %q, and the output\n%s", left, out.String())
	}
}

func TestWriteAtomically_neverReplacesAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "swarm.backup")
	write := func(text string, err error) func(io.Writer) error {
		return func(to io.Writer) error { _, _ = io.WriteString(to, text); return err }
	}
	full := errors.New("disk full")
	if err := writeAtomically(path, write("half", full)); !errors.Is(err, full) {
		t.Errorf("got error %v", err)
	}
	if err := writeAtomically(path, write("first", nil)); err != nil {
		t.Fatal(err)
	}
	if err := writeAtomically(path, write("second", nil)); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("got error %v", err)
	}
	entries, _ := os.ReadDir(filepath.Dir(path))
	if text, _ := os.ReadFile(path); string(text) != "first" || len(entries) != 1 {
		t.Errorf("the file has %q, and the directory %v", text, entries)
	}
}
