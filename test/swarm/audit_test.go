//go:build linux

package swarm_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// wantAudited waits until an entry in the audit log of a node contains all parts.
func (n *node) wantAudited(t *testing.T, parts ...string) {
	t.Helper()
	eventually(t, func() error {
		text, err := os.ReadFile(filepath.Join(n.state, "audit.log"))
		if err != nil {
			return err
		}
		for entry := range strings.Lines(string(text)) {
			found := true
			for _, part := range parts {
				found = found && strings.Contains(entry, part)
			}
			if found {
				return nil
			}
		}
		return fmt.Errorf("the audit log of %s has no entry with %q", n.name, parts)
	})
}

// auditsTask checks that the audit log names the task of a service that changes something through its socket.
func (w serviceTest) auditsTask(t *testing.T, service string) {
	t.Helper()
	n := w.mgr
	id, pid, _ := strings.Cut(n.docker("inspect", "--format", "{{.Id}} {{.State.Pid}}", service+".1").ok(t), " ")
	// The image has no docker command line, so that of the machine joins the container's cgroups.
	const script = `for procs in $(find /sys/fs/cgroup -path "*$1*/cgroup.procs"); do echo $$ >"$procs"; done
		exec "$2" -H "unix:///proc/$3/root/var/run/docker.sock" secret rm missing`
	out, _ := w.Lab.Command(t.Context(), n.name, "sh", "-c", script, "sh", id, w.clis[0].Path, pid).CombinedOutput()
	if !strings.Contains(string(out), "secret missing not found") {
		t.Fatalf("docker secret rm: %s", out)
	}
	n.wantAudited(t, `"via":"tasks"`, `"container":"`+id, `"task":"`+service+".1.", `"name":"missing"`, `"failed"`)
}
