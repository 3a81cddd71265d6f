//go:build linux

package images_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestNames gives one name to images on two managers. Without -short, these have different image stores.
func TestNames(t *testing.T) {
	var other engine
	if !testing.Short() {
		other.flags = []string{"--feature=containerd-snapshotter"}
	}
	c := newCluster(t, engine{}, other)
	a, b := c.nodes[0], c.nodes[1]
	c.docker(t, "node", "promote", b.Name)
	c.waitForManagers(t)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY release /\n"), 0o600))
	build := func(host, release string) (output string) {
		t.Helper()
		must(t, os.WriteFile(filepath.Join(dir, "release"), []byte(release), 0o600))
		return c.dockerAt(t, host, "build", "--label", releaseLabel+"="+release, "-t", "app", "-t", "app:"+release, dir)
	}
	means := func(release string, on ...*node) error {
		for _, n := range on {
			got, err := c.cli.Output(n.host, c.dir, "image", "inspect", "--format={{.Config.Labels.release}}", "app")
			if got != release {
				return fmt.Errorf("app is release %q on %s, want %s (%v)", got, n.Name, release, err)
			}
		}
		return nil
	}

	t.Log("a build through one manager")
	build(a.host, "1")
	build(b.host, "2")
	must(t, means("2", a, b))

	t.Log("on an engine's own socket, a tag that changes nothing there")
	c.dockerAt(t, a.Host(), "tag", "app:1", "app")
	eventually(t, func() error { return means("1", a, b) })

	t.Log("a build while that engine's skep is stopped")
	b.daemon.Stop(t)
	build(b.Host(), "3")
	b.start(t)
	c.waitForManagers(t)
	must(t, means("3", a, b))
	c.dockerAt(t, b.host, "tag", "app", "app")

	t.Log("a build without a leader, and without the node of the newer image")
	b.daemon.Stop(t)
	if out := build(a.host, "4"); !strings.Contains(out, "FROM gets an older image for app:latest") {
		t.Errorf("the build does not warn:\n%s", out)
	}
	must(t, means("4", a))

	t.Log("two changes in an unknown order")
	a.daemon.Stop(t)
	c.dockerAt(t, b.Host(), "tag", "app:2", "app")
	a.start(t)
	b.start(t)
	c.waitForManagers(t)
	if _, err := c.cli.Output(a.host, c.dir, "tag", "app", "copy"); !strings.Contains(fmt.Sprint(err), "is ambiguous") {
		t.Errorf("docker tag of an ambiguous name: %v", err)
	}
	c.docker(t, "tag", "app:1", "app")
	c.docker(t, "tag", "app", "copy")
	eventually(t, func() error { return means("1", a, b) })
}

// waitForManagers waits until each node has a leader, and reaches the engines of all nodes.
func (c *cluster) waitForManagers(t *testing.T) {
	t.Helper()
	for _, from := range c.nodes {
		for _, to := range c.nodes {
			eventually(t, func() error {
				_, err := c.cli.Output(from.host, c.dir, "network", "inspect", to.Name+"/host")
				return err
			})
		}
	}
	c.waitForNodes(t)
}
