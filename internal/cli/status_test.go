package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/cli/command"
)

func TestMain_returnsTheExitStatus(t *testing.T) {
	for _, tc := range []struct {
		name string
		args []string
		code int
		err  string // part of standard error
	}{
		{"version", []string{"version"}, 0, ""},
		{"--version", []string{"--version"}, 0, ""},
		{"no command", nil, 0, ""},
		{"help", []string{"manage", "--help"}, 0, ""},
		{"an unknown command", []string{"bogus"}, 1, "unknown command"},
		{"a bad flag", []string{"manage", "--bogus"}, 1, "unknown flag: --bogus"},
		{"a bad log level", []string{"--log-level", "zzz", "manage", "-H", "unix:///x", "nodes://10.0.0.1:2375"}, 1, `not a valid logrus Level: "zzz"`},
		{"a missing plugin", []string{"manage", "-H", "tcp://127.0.0.1:0", "--authorization-plugin", "no-such-plugin", "nodes://127.0.0.1:1"}, 1, "authorization plugin no-such-plugin: not found"},
		{"metrics for all", []string{"manage", "-H", "tcp://127.0.0.1:0", "--metrics-addr", "0.0.0.0:0", "nodes://127.0.0.1:1"}, 1, "--metrics-addr 0.0.0.0:0: profiles tell what runs"},
		{"a missing certificate", []string{"manage", "-H", "tcp://127.0.0.1:0", "--tls", "--tlscert", "/nowhere/c", "--tlskey", "/nowhere/k", "nodes://127.0.0.1:1"}, 1, "read --tlscert: open /nowhere/c"},
		{"plaintext to all the world", []string{"manage", "-H", "tcp://0.0.0.0:2375", "nodes://127.0.0.1:1"}, 1, "refusing to listen on 0.0.0.0:2375 without TLS"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			stderr, err := os.Create(filepath.Join(t.TempDir(), "err"))
			if err != nil {
				t.Fatal(err)
			}
			defer stderr.Close()
			if code := Main(tc.args, Streams{In: strings.NewReader(""), Out: io.Discard, Err: stderr}); code != tc.code {
				t.Errorf("status %d, want %d", code, tc.code)
			}
			said, err := os.ReadFile(stderr.Name())
			if err != nil || !strings.Contains(string(said), tc.err) {
				t.Errorf("got stderr %q, want it to contain %q (%v)", said, tc.err, err)
			}
		})
	}
}

func TestConfigFile_missing(t *testing.T) {
	if code := Main([]string{"manage", "--config", filepath.Join(t.TempDir(), "no"), "a:1"}, Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}); code != 1 {
		t.Errorf("status %d", code)
	}
}

func TestBackupFile_isWrittenAtomically(t *testing.T) {
	t.Setenv("SKEP_BACKUP_KEY", "")
	dir := t.TempDir()
	file := filepath.Join(dir, "b")
	var out, errs strings.Builder
	run := func(args ...string) int {
		return Run(t.Context(), args, Streams{In: strings.NewReader(""), Out: &out, Err: &errs})
	}
	if run("backup", "-d", dir, file) == 0 || !strings.Contains(errs.String(), "no manager runs here") {
		t.Errorf("backup without a manager: got %s", errs.String())
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) > 0 {
		t.Errorf("the failed backup left the files %v, %v", left, err)
	}
	errs.Reset()
	if run("restore", "-d", filepath.Join(dir, "state"), "-") == 0 || !strings.Contains(errs.String(), "needs its key") {
		t.Errorf("restore without a key: got %s", errs.String())
	}
	errs.Reset()
	if run("recover", "-d", filepath.Join(dir, "state")) == 0 || !strings.Contains(errs.String(), "not the state directory of a manager") {
		t.Errorf("recover without a manager's state: got %s", errs.String())
	}
}

func TestExitError_hasNoMessage(t *testing.T) {
	var exit command.ExitError
	if !errors.As(error(command.ExitError{Code: 3}), &exit) || exit.Code != 3 {
		t.Error("lost the status")
	}
}
