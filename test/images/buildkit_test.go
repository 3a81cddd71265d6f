//go:build linux

package images_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/client"

	"github.com/skep/skep/test/registry"
)

// TestBuildKit_withContainerdStore has the defaults of Docker Engine 29.
func TestBuildKit_withContainerdStore(t *testing.T) {
	if testing.Short() {
		t.Skip("the oldest engine has no such store")
	}
	containerd := engine{flags: []string{"--feature=containerd-snapshotter"}}
	c := newCluster(t, containerd, containerd)
	t.Run("a build leaves services their image", c.rebuild)
	t.Run("a service can name a build by its ID or digest", c.exactBuild)
	t.Run("a prune keeps the builds that the swarm uses", func(t *testing.T) { c.prune(t, c.buildKit) })
	t.Run("a build uses the image that the name of its base means", c.newerBase)
	t.Run("a push of another tag leaves a build its name", c.pushOfAnotherTag)
	t.Run("a build that the registry has follows the registry", c.pushedBuild)
}

func (c *cluster) rebuild(t *testing.T) {
	c.buildKit(t, "app", "1")
	c.create(t, "rebuilt", "--replicas=0", "--no-resolve-image", "--constraint", "node.role==manager", "app")
	c.Docker(t, "tag", "app", "app:tested") // this ends the first protection
	c.Docker(t, "rmi", "app:tested")
	c.buildKit(t, "app", "2")
	c.Docker(t, "service", "scale", "--detach", "rebuilt=1")
	c.waitForRelease(t, "rebuilt", "1", 1)
	c.update(t, "rebuilt", "--force")
	c.waitForRelease(t, "rebuilt", "2", 1)
	c.Docker(t, "service", "rollback", "--detach", "rebuilt")
	c.waitForRelease(t, "rebuilt", "1", 1)
}

func (c *cluster) exactBuild(t *testing.T) {
	for service, prefix := range map[string]string{"by-id": "", "by-digest": "by-digest@"} {
		c.buildKit(t, service, service)
		id := strings.TrimSpace(c.Docker(t, "image", "inspect", "--format", "{{.Id}}", service))
		c.create(t, service, "--replicas=0", "--no-resolve-image", "--constraint", "node.role==worker", prefix+id)
		c.buildKit(t, service, "newer")
		c.Docker(t, "image", "prune", "--force", "--filter", "label="+releaseLabel+"="+service)
		c.Docker(t, "service", "scale", "--detach", service+"=1")
		c.waitForRelease(t, service, service, 1)
	}
}

func (c *cluster) pushOfAnotherTag(t *testing.T) {
	image := c.push(t, "other:latest", "0")
	c.buildKit(t, image, "unpushed")
	c.Docker(t, "tag", image, registry.Host+"/other:1")
	c.Docker(t, "push", registry.Host+"/other:1")
	c.create(t, "other", "--no-resolve-image", "--with-registry-auth", "--constraint", "node.role==manager", image)
	c.waitForRelease(t, "other", "unpushed", 1)
}

func (c *cluster) pushedBuild(t *testing.T) {
	image := registry.Host + "/pushed:latest"
	c.push(t, "pushed:latest", "0")
	c.buildKit(t, image, "1")
	c.create(t, "pushed", "--no-resolve-image", "--with-registry-auth", "--constraint", "node.role==manager", image)
	c.waitForRelease(t, "pushed", "1", 1)

	// Like `docker build --push`, this leaves no trace on the manager's engine.
	archive, worker := filepath.Join(t.TempDir(), "image.tar"), c.Nodes[1].Host()
	c.Docker(t, "save", "--output", archive, image)
	c.DockerAt(t, worker, "load", "--input", archive)
	c.DockerAt(t, worker, "push", image)
	c.push(t, "pushed:latest", "2")
	c.update(t, "pushed", "--force")
	c.waitForRelease(t, "pushed", "2", 1)

	t.Log("the build does not return when the registry is down")
	c.setFault(t, registry.Fault{Refuse: true})
	before := c.runningTasks(t, "pushed")[0].ID
	c.update(t, "pushed", "--force")
	eventually(t, func() error { return c.replaced(t, "pushed", before) })
	c.waitForRelease(t, "pushed", "2", 1)
}

// buildKit builds a release with BuildKit on the manager. The docker command would need a plugin for that.
func (c *cluster) buildKit(t *testing.T, name, release string) {
	t.Helper()
	var files bytes.Buffer
	archive := tar.NewWriter(&files)
	for path, content := range map[string][]byte{"tiny": c.tiny, "Dockerfile": []byte("FROM scratch\nCOPY tiny /bin/tiny\n")} {
		must(t, archive.WriteHeader(&tar.Header{Name: path, Mode: 0o755, Size: int64(len(content))}))
		_, err := archive.Write(content)
		must(t, err)
	}
	must(t, archive.Close())
	api, err := client.New(client.WithHost(c.Nodes[0].DaemonHost))
	must(t, err)
	defer api.Close()
	built, err := api.ImageBuild(t.Context(), &files, client.ImageBuildOptions{
		Version: build.BuilderBuildKit, Tags: []string{name}, Labels: map[string]string{releaseLabel: release},
	})
	must(t, err)
	defer built.Body.Close()
	output, err := io.ReadAll(built.Body)
	if err != nil || strings.Contains(string(output), `"errorDetail"`) {
		t.Fatalf("the build has failed: %v\n%s", err, output)
	}
}

// replaced returns an error until another task of a service runs in place of the one with this ID.
func (c *cluster) replaced(t *testing.T, service, id string) error {
	t.Helper()
	if running := c.runningTasks(t, service); len(running) != 1 || running[0].ID == id {
		return fmt.Errorf("task %s is not replaced: %+v", id, c.tasks(t, service))
	}
	return nil
}
