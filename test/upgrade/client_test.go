//go:build linux

package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/test/clienttest"
)

// clientStack keeps its task away from the manager that is asked, so that its data can move between two others.
const clientStack = `
services:
  db:
    image: "tiny:1"
    command: [tiny, serve]
    hostname: %s
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname!=n1]}}
volumes: {data: }
`

// testClient runs the commands of one version of skep against managers of the other. The swarm must have no
// containers, and has none afterwards.
func (s *swarm) testClient(t *testing.T, exe string) {
	manager := s.Nodes[0]
	stack := s.version(exe)
	service := stack + "_db"
	replica := stack + "_db.1"
	volume := stack + "_data"
	c := clienttest.New(t, s.Lab, exe, manager.DaemonHost)

	file := filepath.Join(t.TempDir(), "compose.yaml")
	for _, hostname := range []string{"first", "second"} {
		if err := os.WriteFile(file, fmt.Appendf(nil, clientStack, hostname), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Skep(t, "deploy", "-f", file, stack).Output()
		c.WantForwarded(t, service, "80", "hello from "+hostname)
	}
	c.Skep(t, "history", stack).Want(`(?m)^2 .* ok +update`)
	c.Skep(t, "rollback", "--yes", stack).Output()
	c.WantForwarded(t, service, "80", "hello from first")

	c.Skep(t, "logs", stack).Want("serving on :80")
	logs := c.Skep(t, "logs", "-f", stack).Start()
	logs.Await("serving on :80")
	c.Docker(t, "exec", replica, "tiny", "write", "/proc/1/fd/1", "a later line").Output()
	logs.Await("a later line")
	logs.Stop()

	c.Docker(t, "exec", replica, "tiny", "write", "/data/row", "written").Output()
	c.Skep(t, "run", "--entrypoint", "/bin/tiny", service, "cat", "/data/row", "/dev/stdin").Input("input").Want("^written\ninput$")
	c.Skep(t, "volume", "export", volume).WantFile("row", "written\n")

	wantDataOn := func(node string) {
		t.Helper()
		s.waitForFiles(t, manager, replica, "imported", "/data/row")
		c.Skep(t, "volume", "ls").Want(`(?m)^` + volume + ` .*\b` + node + `\b`)
		if got := s.places(t, 1, service)[replica]; got != node {
			t.Fatalf("%s runs on %s, want %s", replica, got, node)
		}
	}
	home := s.places(t, 1, service)[replica]
	other := map[string]string{"n2": "n3", "n3": "n2"}[home]
	c.Docker(t, "service", "scale", "--detach", service+"=0").Output()
	s.waitForContainers(t, 0)
	c.Skep(t, "volume", "import", "--yes", volume).Input(clienttest.Archive(t, "row", "imported")).Output()
	c.Docker(t, "service", "scale", "--detach", service+"=1").Output()
	wantDataOn(home)
	c.Skep(t, "volume", "move", volume, other).Output()
	wantDataOn(other)
	c.Skep(t, "drain", other).Output()
	wantDataOn(home)
	c.Docker(t, "node", "update", "--availability", "active", other).Output()

	c.Skep(t, "user", "add", "ci", "--role", "deployer", "--stack", stack, "--address", manager.Addr.String()+":2376").Want("cert.pem")
	c.Skep(t, "user", "ls").Want(`ci +deployer .*` + stack)
	c.Skep(t, "user", "rm", "ci").Output()
	// The exit status is not checked: a full disk or a late probe on the machine of the tests is a fault.
	c.Skep(t, "doctor").Start().Await(`^n1 +manager +\d+\.\d+`)
	s.removeStack(t, stack)
}

// removeStack removes the only stack, and waits until its containers are gone.
func (s *swarm) removeStack(t *testing.T, stack string) {
	t.Helper()
	s.DockerAt(t, s.Nodes[0].DaemonHost, "stack", "rm", stack)
	s.waitForContainers(t, 0)
}
