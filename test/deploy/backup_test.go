//go:build linux

package deploy_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func testBackupOfStack(t *testing.T, s *swarm) {
	p := s.newProject(t, "saved")
	p.write(t, "compose.yaml", `services: {app: {image: "tiny:1", deploy: {replicas: 0}}}`)
	p.deploy(t, succeeded)
	backup := func(file string) (string, error) {
		out, err := p.command(t, p.Exe, "backup", "--state-dir", filepath.Join(s.Dir, "n1"), file).CombinedOutput()
		return string(out), err
	}
	out, err := backup("swarm.backup")
	must(t, err)
	must(t, contains(out, "no volumes", "use skep snapshot create."))

	out, err = backup("saved")
	must(t, err)
	must(t, contains(out, "does NOT save the data of the stack saved", "skep snapshot create saved"))
	_, err = os.Stat(filepath.Join(p.dir, "saved"))
	must(t, err)

	out, err = backup("saved")
	if err == nil || strings.Contains(out, "remove it") {
		t.Errorf("with a file of that name: got %q, %v", out, err)
	}
	must(t, contains(out, "skep snapshot create saved"))
	p.docker(t, "stack", "rm", p.name)
}
