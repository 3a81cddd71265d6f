//go:build linux

package lab_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

func TestLab_machinesHaveTheirOwnDisks(t *testing.T) {
	labtest.Skip(t)
	home, err := os.MkdirTemp("/home", "skep-test-")
	if err != nil {
		t.Skipf("the host's /home is not writable: %v", err)
	}
	file, link := home+".file", home+".link"
	name := filepath.Base(home) + ".project"
	projects := []string{"/home/" + name, "/opt/" + name, "/srv/" + name}
	t.Cleanup(func() {
		for _, path := range append([]string{home, file, link}, projects...) {
			_ = os.RemoveAll(path)
		}
	})
	if err := errors.Join(os.WriteFile(file, []byte("file"), 0o600), os.Symlink(filepath.Base(home), link)); err != nil {
		t.Fatal(err)
	}
	l := labtest.Up(t, lab.Config{Dir: filepath.Join(home, "lab")}, 2)
	run := func(machine, program string, args ...string) string {
		t.Helper()
		out, err := l.Command(t.Context(), machine, program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %q on %s: %v: %s", program, args, machine, err, out)
		}
		return strings.TrimSpace(string(out))
	}

	run("n1", "mkdir", projects...)
	for _, project := range projects {
		run("n2", "test", "!", "-e", project)
		run(lab.Hub, "test", "!", "-e", project)
	}

	inodes := append([]string{"-c", "%n %i %w"}, projects...)
	before := run("n1", "stat", inodes...)
	if err := errors.Join(l.Crash(t.Context(), "n1"), l.Boot(t.Context(), "n1")); err != nil {
		t.Fatal(err)
	}
	if after := run("n1", "stat", inodes...); after != before {
		t.Errorf("the directories after a power cut:\n%s\nwant:\n%s", after, before)
	}

	if err := os.WriteFile(filepath.Join(home, "new"), []byte(" new"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, want := run("n1", "cat", file, home+"/new", link+"/new"), "file new new"; got != want {
		t.Errorf("the host's files read %q in a machine, want %q", got, want)
	}
	for _, path := range []string{"/", "/srv", filepath.Join(home, "lab", "n1")} {
		if got := run("n1", "findmnt", "-no", "PROPAGATION", "-T", path); !strings.HasSuffix(got, "shared") {
			t.Errorf("%s has the propagation %q, want shared", path, got)
		}
	}

	if err := l.Down(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(home, "new")); err != nil {
		t.Errorf("a file of the host was removed with the lab: %v", err)
	}
}
