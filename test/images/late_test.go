//go:build linux

package images_test

import (
	"testing"

	"github.com/skep/skep/test/registry"
)

func (c *cluster) latePush(t *testing.T) {
	c.create(t, "late", "--with-registry-auth", registry.Host+"/late:latest")
	c.waitForError(t, "late", "late")
	c.push(t, "late:latest", "1")
	first := c.waitForRelease(t, "late", "1", 1)

	c.push(t, "late:latest", "2")
	c.Docker(t, "service", "scale", "--detach", "late=2")
	running := c.waitForRelease(t, "late", "1", 2)
	if running[0].id != first[0].id && running[1].id != first[0].id {
		t.Errorf("the first task was replaced: %v, then %v", first, running)
	}
}

func (c *cluster) crashAfterBadUpdate(t *testing.T) {
	c.create(t, "paused", "--with-registry-auth", c.push(t, "paused:1", "1"))
	before := c.waitForRelease(t, "paused", "1", 1)
	c.update(t, "paused", "--image", registry.Host+"/paused:typo")
	c.waitForError(t, "paused", "paused:typo")
	c.DockerAt(t, before[0].node.Host(), "rm", "--force", before[0].id)
	c.waitForRelease(t, "paused", "1", 1)
}
