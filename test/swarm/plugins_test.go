//go:build linux

package swarm_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// onOldestAndNewest runs a long test for each of the two engines.
func onOldestAndNewest(t *testing.T, test func(t *testing.T, dockerd string)) {
	t.Helper()
	longtest.Only(t)
	for _, version := range []string{"20.10", "newest"} {
		t.Run(version, func(t *testing.T) { test(t, labtest.Engine(t, version)) })
	}
}

// swarmOfOne returns the manager of a new swarm on one machine.
func swarmOfOne(t *testing.T, cfg lab.Config) *node {
	t.Helper()
	n := newClusterWith(t, 1, cfg, image).newNode(t, 1)
	n.docker("swarm", "init", "--advertise-addr", n.addr).ok(t)
	return n
}

// waitForTask waits until the state or error of a service's task contains want.
func (n *node) waitForTask(t *testing.T, service, want string) {
	t.Helper()
	eventually(t, func() error {
		r := n.docker("service", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", service)
		if !strings.Contains(r.out, want) {
			return fmt.Errorf("want %q: %s", want, r)
		}
		return nil
	})
}

// buildPlugin returns the directory for docker plugin create.
func buildPlugin(t *testing.T) string {
	t.Helper()
	const config = `{"entrypoint": ["/plugin"], "propagatedMount": "/data",
		"interface": {"socket": "plugin.sock", "types": ["docker.volumedriver/1.0", "docker.logdriver/1.0"]}}`
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", filepath.Join(dir, "rootfs", "plugin"), "./testdata/plugin")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the plugin: %v\n%s", err, out)
	}
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestServices_waitForManagedPluginsAndUseThem(t *testing.T) {
	onOldestAndNewest(t, func(t *testing.T, dockerd string) {
		n := swarmOfOne(t, lab.Config{Dockerd: dockerd})
		n.engine("plugin", "create", "own", buildPlugin(t)).ok(t)
		services := map[string]string{
			"volume":        "--mount=src=a,dst=/v,volume-driver=own",
			"volume-latest": "--mount=src=b,dst=/v,volume-driver=own:latest",
			"log":           "--log-driver=own",
			"log-latest":    "--log-driver=own:latest",
		}
		for name, flag := range services {
			n.docker("service", "create", "-d", "--no-resolve-image", "--name", name, flag, image, "tiny", "sleep").ok(t)
			n.waitForTask(t, name, "missing plugin")
		}
		n.engine("plugin", "enable", "own").ok(t)
		for name := range services {
			n.waitForTask(t, name, "Running")
		}
	})
}

func TestSecrets_haveTheirOwnersWithRemappedUsers(t *testing.T) {
	onOldestAndNewest(t, func(t *testing.T, dockerd string) {
		// The engine starts in a machine of the lab, which has its own /etc. $2 is its --data-root, which
		// remapped users must be able to reach.
		script := fmt.Sprintf(`#!/bin/sh
[ -d /run/lab ] && [ "$1" = --data-root ] && chmod o+x "${2%%/*/*}" || exit
printf 'daemon:300000:1000\ndaemon:200000:65000\n' >/etc/subuid
printf 'daemon:400000:65536\n' >/etc/subgid
PATH=%q:$PATH exec %q --userns-remap daemon "$@"
`, filepath.Dir(dockerd), dockerd)
		wrapper := filepath.Join(t.TempDir(), "dockerd")
		if err := os.WriteFile(wrapper, []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
		n := swarmOfOne(t, lab.Config{Dockerd: wrapper})
		n.dockerWith(n.cluster.clis[0], "#!/bin/tiny cat\n", "secret", "create", "s", "-").ok(t)
		for name, flags := range map[string]string{
			"root":         "--secret=src=s,target=/s,mode=0500",
			"second-range": "--secret=src=s,target=/s,mode=0500,uid=1500 --user=1500",
			"group":        "--secret=src=s,target=/s,mode=0050,gid=7 --user=5:7",
			"host":         "--secret=src=s,target=/s,mode=0500,uid=5 --user=5 --label=skep.run=--userns=host",
		} {
			create := "service create -d --no-resolve-image --restart-condition=none --entrypoint=/s --name " + name
			n.docker(strings.Fields(create + " " + flags + " " + image)...).ok(t)
			n.waitForTask(t, name, "Complete")
		}
	})
}
