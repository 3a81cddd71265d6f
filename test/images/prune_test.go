//go:build linux

package images_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// classicPrune is prune with the classic builder.
func (c *cluster) classicPrune(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "tiny"), c.tiny, 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY tiny /bin/tiny\n"), 0o600))
	c.prune(t, func(t *testing.T, name, release string) {
		t.Helper()
		c.Docker(t, "build", "--label", releaseLabel+"="+release, "-t", name, dir)
	})
}

// prune removes only its own releases, since other cases need their images.
func (c *cluster) prune(t *testing.T, build func(t *testing.T, name, release string)) {
	for _, release := range []string{"of-service", "of-container", "unused"} {
		build(t, release, release)
	}
	c.create(t, "pruned", "--replicas=0", "--no-resolve-image", "of-service")
	build(t, "of-service", "newer")
	c.Docker(t, "create", "--name", "on-worker", "--network", "none", "--env", "constraint:node=="+c.Nodes[1].Name,
		"of-container", "tiny", "sleep")
	t.Cleanup(func() { c.Docker(t, "rm", "on-worker") })

	for _, release := range []string{"of-service", "of-container", "unused"} {
		out := c.Docker(t, "image", "prune", "--all", "--force", "--filter", "label="+releaseLabel+"="+release)
		if strings.Contains(out, "deleted: ") != (release == "unused") {
			t.Errorf("the prune of the image %s has answered:\n%s", release, out)
		}
	}
	c.DockerAt(t, c.Nodes[0].Host(), "image", "inspect", "of-container")
	if left := c.Docker(t, "images", "--quiet", "unused"); strings.TrimSpace(left) != "" {
		t.Errorf("the unused image %s is left", left)
	}
	c.Docker(t, "service", "scale", "--detach", "pruned=1")
	c.waitForRelease(t, "pruned", "of-service", 1)
}
