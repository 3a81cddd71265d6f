//go:build linux

package images_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newerBase builds on a name that has got its image on another node than the builder.
func (c *cluster) newerBase(t *testing.T) {
	build := func(name, dockerfile string) {
		t.Helper()
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "tiny"), c.tiny, 0o700))
		must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(dockerfile), 0o600))
		c.Docker(t, "build", "-t", name, dir)
	}
	build("base", "FROM scratch\nCOPY tiny /bin/tiny\nLABEL release=built\n")
	c.Docker(t, "create", "--name", "base", "--network", "none", "--env", "constraint:node=="+c.Nodes[1].Name,
		"base", "tiny", "sleep")
	t.Cleanup(func() { c.Docker(t, "rm", "base") })
	c.Docker(t, "commit", "--change", "LABEL release=committed", "base", "base")

	build("derived", "FROM base\nLABEL derived=yes\n")
	got := c.Docker(t, "image", "inspect", "--format", "{{.Config.Labels.release}}", "derived")
	if strings.TrimSpace(got) != "committed" {
		t.Errorf("the build has used the release %q of its base, want committed", got)
	}
}
