package swarmcmd

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("disk full") }

// addScripted adds a user at a scripted manager.
func addScripted(t *testing.T, script *scriptedManager, stdout io.Writer, path string) error {
	t.Helper()
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetOut(stdout)
	cmd.SetErr(io.Discard)
	manager := script.connect(t)
	return addWithCertificate(cmd, manager, &users.AddRequest{User: access.User{Name: "ci"}}, path)
}

func TestUserAdd_storesNoUserWithoutItsFile(t *testing.T) {
	for _, path := range []string{"", t.TempDir(), filepath.Join(t.TempDir(), "missing", "ci.zip")} {
		script := scriptedManager{"200 {}", "201 {}", ""}
		if err := addScripted(t, &script, fullDisk{}, path); err == nil || len(script) < 2 {
			t.Errorf("%q: got %v, with the responses %q left", path, err, script)
		}
	}
}

func TestUserAdd_keepsTheOldFileIfTheUserIsRefused(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "ci.zip")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := addScripted(t, &scriptedManager{"200 {}", `409 {"message":"exists"}`}, io.Discard, path)
	content, _ := os.ReadFile(path)
	if files, _ := os.ReadDir(dir); err == nil || string(content) != "old" || len(files) != 1 {
		t.Errorf("got %v, the content %q, and the files %v", err, content, files)
	}
}

func TestUserAdd_refusesInvalidFlags(t *testing.T) {
	for args, why := range map[string]string{
		"ci":                                "--role is required",
		"a/b --role viewer":                 "not the name of a user",
		"ci --role viewer --expires 731d":   "--expires",
		"ci --role viewer --expires 0s":     "--expires",
		"ci --role viewer --expires 65535d": "--expires",
		"ci --role deployer --ports 9-8":    "--ports",
		"ci --role viewer --uid 5 -o x":     "needs no file",
	} {
		cmd := newUserAddCommand()
		cmd.SetArgs(append(strings.Fields(args), "--host", "unix://"+filepath.Join(t.TempDir(), "none")))
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: got %v", args, err)
		}
	}
}

func TestDaemon_checksTheListenersForUsers(t *testing.T) {
	for args, why := range map[string]string{
		"--user-listen 2376":                      "HOST:PORT",
		"--user-listen :0":                        "HOST:PORT",
		"--user-listen :2377":                     "is for nodes",
		"--user-hostname m1":                      "needs --user-listen",
		"--user-listen :1 --user-hostname m1:443": "without a port",
		"--user-socket users.sock":                "absolute",
		"--user-socket /run/skep.sock":            "choose another path",
	} {
		if _, err := daemonConfig(t, nil, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: got %v", args, err)
		}
	}
}
