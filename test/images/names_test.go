//go:build linux

package images_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/test/harness"
)

// TestNames gives one name to images on two managers. Without -short, these have different image stores.
func TestNames(t *testing.T) {
	var other engine
	if !testing.Short() {
		other.flags = []string{"--feature=containerd-snapshotter"}
	}
	c := newCluster(t, engine{}, other)
	a, b := c.Nodes[0], c.Nodes[1]
	c.Docker(t, "node", "promote", b.Name)
	c.waitForManagers(t)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY release /\n"), 0o600))
	build := func(host, release string) (output string) {
		t.Helper()
		must(t, os.WriteFile(filepath.Join(dir, "release"), []byte(release), 0o600))
		return c.DockerAt(t, host, "build", "--label", releaseLabel+"="+release, "-t", "app", "-t", "app:"+release, dir)
	}
	means := func(release string, on ...*harness.Node) error {
		for _, n := range on {
			got, err := c.CLI.Output(n.DaemonHost, c.Dir, "image", "inspect", "--format={{.Config.Labels.release}}", "app")
			if got != release {
				return fmt.Errorf("app is release %q on %s, want %s (%v)", got, n.Name, release, err)
			}
		}
		return nil
	}

	t.Log("a build through one manager")
	build(a.DaemonHost, "1")
	build(b.DaemonHost, "2")
	must(t, means("2", a, b))

	t.Log("on an engine's own socket, a tag that changes nothing there")
	c.DockerAt(t, a.Host(), "tag", "app:1", "app")
	eventually(t, func() error { return means("1", a, b) })

	t.Log("a build while that engine's skep is stopped")
	b.Daemon.Stop(t)
	build(b.Host(), "3")
	must(t, b.Start(t.Context()))
	c.waitForManagers(t)
	must(t, means("3", a, b))
	c.DockerAt(t, b.DaemonHost, "tag", "app", "app")

	t.Log("a build without a leader, and without the node of the newer image")
	b.Daemon.Stop(t)
	if out := build(a.DaemonHost, "4"); !strings.Contains(out, "FROM gets an older image for app:latest") {
		t.Errorf("the build does not warn:\n%s", out)
	}
	must(t, means("4", a))

	t.Log("two changes in an unknown order")
	a.Daemon.Stop(t)
	c.DockerAt(t, b.Host(), "tag", "app:2", "app")
	must(t, a.Start(t.Context()))
	must(t, b.Start(t.Context()))
	c.waitForManagers(t)
	if _, err := c.CLI.Output(a.DaemonHost, c.Dir, "tag", "app", "copy"); !strings.Contains(fmt.Sprint(err), "is ambiguous") {
		t.Errorf("docker tag of an ambiguous name: %v", err)
	}
	c.Docker(t, "tag", "app:1", "app")
	c.Docker(t, "tag", "app", "copy")
	eventually(t, func() error { return means("1", a, b) })
}

// waitForManagers waits until each node has a leader, and reaches the engines of all nodes.
func (c *cluster) waitForManagers(t *testing.T) {
	t.Helper()
	for _, from := range c.Nodes {
		for _, to := range c.Nodes {
			eventually(t, func() error {
				_, err := c.CLI.Output(from.DaemonHost, c.Dir, "network", "inspect", to.Name+"/host")
				return err
			})
		}
	}
	must(t, c.AwaitReady(t.Context()))
}
