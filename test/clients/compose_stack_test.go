//go:build linux

package clients

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const blogProject = `
services:
  db: {image: "${IMAGE}", pull_policy: never, command: [tiny, sleep], network_mode: bridge, volumes: ["data:/data"]}
volumes: {data: }
`

// TestCompose_leavesADeployedStackAlone makes a Compose project a stack, and then a Compose project again.
func TestCompose_leavesADeployedStackAlone(t *testing.T) {
	needsConda(t, "bin/docker-compose")
	l := useLab(t)
	l.ok(t, "", linkCompose)
	host := l.start(t, "n1", "guard", "daemon", "--run-here", "--state-dir", filepath.Join(l.dir, "guard"))
	l.ok(t, host, "docker swarm init --advertise-addr eth0")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(blogProject), 0o600); err != nil {
		t.Fatal(err)
	}
	inProject := "export COMPOSE_PROJECT_NAME=blog; cd " + dir + " && "
	isRefused := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			out, err := l.sh(host, inProject+line).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "blog is a stack of this swarm") {
				t.Errorf("%s ends with %v: %s", line, err, out)
			}
		}
	}
	l.ok(t, host, inProject+`compose up -d && docker cp compose.yaml blog-db-1:/data/kept && compose down -t 0 && "$SKEP" deploy --yes`)
	isRefused("compose up -d", "compose run -d db", "compose down --remove-orphans")
	l.ok(t, host, inProject+`compose -p copy up -d && compose -p copy down -v -t 0 && "$SKEP" stop`)
	isRefused("compose down -v", "compose rm -fsv", "compose -p blog --project-directory / down -v", "docker-compose down -v")
	l.ok(t, host, inProject+`"$SKEP" down --yes && compose up -d && compose exec -T db tiny cat /data/kept && compose down -v -t 0`)
	l.ok(t, host, "docker swarm leave --force")
}
