package programs

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/skep/skep/test/confine/policy"
)

// daemonPolicy returns the policy of the packaged unit of skep daemon, in JSON.
var daemonPolicy = sync.OnceValues(func() ([]byte, error) {
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return nil, fmt.Errorf("find the source tree: %w", err)
	}
	p, err := policy.Read(filepath.Join(filepath.Dir(string(module)), "packaging", "systemd", "skep-daemon.service"))
	if err != nil {
		return nil, err
	}
	return json.Marshal(p)
})

// DaemonUnit returns a value for labtest.Process.Wrapper, with which skep daemon has only the system calls, address
// families and capabilities of its packaged unit. Without systemd-analyze it returns nil; with SKEP_TEST_STRICT=1 the
// test fails then.
func DaemonUnit(tb testing.TB) []string {
	tb.Helper()
	text, err := daemonPolicy()
	if errors.Is(err, exec.ErrNotFound) && os.Getenv("SKEP_TEST_STRICT") != "1" {
		tb.Logf("skep daemon runs without the restrictions of its unit: %v", err)
		return nil
	}
	if err != nil {
		tb.Fatal(err)
	}
	program := install(tb, filepath.Base(confine))
	file := program + ".json"
	if err := os.WriteFile(file, text, 0o600); err != nil {
		tb.Fatal(err)
	}
	return []string{program, file}
}
