//go:build linux

package images_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/registry"
)

// TestImages runs the cases on the lab's default engine.
func TestImages(t *testing.T) {
	newCluster(t, engine{}, engine{}).runCases(t)
}

// TestImages_onAllKindsOfEngines runs the cases on old and new engines, with both image stores.
func TestImages_onAllKindsOfEngines(t *testing.T) {
	longtest.Only(t)
	old := engine{version: "20.10"}
	overlay2 := engine{"28", []string{"--feature=containerd-snapshotter=false"}}
	containerd := engine{"28", []string{"--feature=containerd-snapshotter"}}
	for _, kind := range []struct {
		name            string
		manager, worker engine
	}{
		{"20.10", old, old},
		{"overlay2", overlay2, overlay2},
		{"containerd", containerd, containerd},
		{"from overlay2 to containerd", overlay2, containerd},
		{"from containerd to 20.10", containerd, old},
	} {
		t.Run(kind.name, func(t *testing.T) { newCluster(t, kind.manager, kind.worker).runCases(t) })
	}
}

// runCases runs the cases one after the other, since they share the registry's faults. With -short,
// it runs those that depend on the engine most.
func (c *cluster) runCases(t *testing.T) {
	for _, test := range []struct {
		name  string
		run   func(*testing.T)
		short bool
	}{
		{"a slow registry is waited for", c.slowRegistry, false},
		{"a version keeps its release when the tag moves", c.movingTag, false},
		{"a tag that is pushed after the service is created is resolved once", c.latePush, false},
		{"a registry that is down changes nothing", c.refusingRegistry, false},
		{"a registry that hangs changes nothing", c.hangingRegistry, false},
		{"a local image in place of the registry's is reported", c.localImage, true},
		{"all nodes run the newest build", c.builds, true},
		{"a build uses the image that the name of its base means", c.newerBase, false},
		{"a prune keeps the builds that the swarm uses", c.classicPrune, true},
		{"nodes run the variant for their platform", c.platforms, true},
		{"a pull may skip layers that were loaded", c.skippedLayers, false},
		{"an update that cannot start leaves the old task running", c.badUpdates, false},
		{"a crash after such an update restarts the old release", c.crashAfterBadUpdate, false},
		{"the old task runs while the new image is pulled", c.slowPull, false},
		{"a refused login names the remedy", c.changedLogin, true},
		{"nodes use credential helpers", c.credentialHelper, false}, // last: it changes the daemons' flags
	} {
		if test.short || !testing.Short() {
			t.Run(test.name, test.run)
		}
	}
}

func (c *cluster) slowRegistry(t *testing.T) {
	image := c.push(t, "slow:latest", "1")
	c.create(t, "slow", "--mode=global", "--update-parallelism=0", "--with-registry-auth", "--no-resolve-image", image)
	c.waitForRelease(t, "slow", "1", 2)
	c.push(t, "slow:latest", "2")
	c.setFault(t, registry.Fault{Delay: 1500 * time.Millisecond})
	c.update(t, "slow", "--force")
	c.waitForRelease(t, "slow", "2", 2)
}

func (c *cluster) movingTag(t *testing.T) {
	image := c.push(t, "moving:latest", "1")
	c.create(t, "moving", "--with-registry-auth", "--no-resolve-image", image)
	c.waitForRelease(t, "moving", "1", 1)

	t.Log("a scale-up, to a node without the image")
	c.push(t, "moving:latest", "2")
	c.Docker(t, "service", "scale", "--detach", "moving=2")
	running := c.waitForRelease(t, "moving", "1", 2)
	if running[0].node == running[1].node {
		t.Fatalf("the tasks are not spread: %v", running)
	}

	t.Log("a restart")
	c.DockerAt(t, running[0].node.Host(), "rm", "--force", running[0].id)
	c.waitForRelease(t, "moving", "1", 2)

	t.Log("a push in the middle of an update")
	c.update(t, "moving", "--force", "--update-delay", "1s")
	eventually(t, func() error {
		running := c.containers(t, "moving")
		if !slices.ContainsFunc(running, func(c container) bool { return c.release == "2" }) {
			return fmt.Errorf("no task runs release 2: %v", running)
		}
		return nil
	})
	c.push(t, "moving:latest", "3")
	c.waitForRelease(t, "moving", "2", 2)

	t.Log("a rollback")
	c.Docker(t, "service", "rollback", "--detach", "moving")
	c.waitForRelease(t, "moving", "1", 2)
}

func (c *cluster) refusingRegistry(t *testing.T) {
	c.unreachableRegistry(t, "refused", registry.Fault{Refuse: true})
}

func (c *cluster) hangingRegistry(t *testing.T) {
	longtest.Only(t) // each command waits for a timeout
	c.unreachableRegistry(t, "hung", registry.Fault{Hang: true})
}

// unreachableRegistry updates a service, for which the client has stored a digest, to the same tag.
func (c *cluster) unreachableRegistry(t *testing.T, stack string, fault registry.Fault) {
	image, service := c.push(t, stack+":latest", "1"), stack+"_app"
	c.deploy(t, stack, image)
	t.Cleanup(func() { c.Docker(t, "stack", "rm", stack) })
	before := c.waitForRelease(t, service, "1", 2)
	tasks := len(c.tasks(t, service))
	stored := c.Docker(t, "service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", service)
	if !strings.Contains(stored, "@sha256:") {
		t.Fatalf("the service has no digest: %s", stored)
	}
	c.setFault(t, fault)

	// Without --detach, the command watches the service for a second.
	update := []string{"service", "update", "--detach=false", "--quiet", "--image", image, service}
	c.deploy(t, stack, image)
	c.Docker(t, update...)
	c.Docker(t, append(update, "--no-resolve-image")...)
	c.deploy(t, stack, image)
	c.Docker(t, "service", "update", "--detach=false", "--quiet", service)
	c.checkUntouched(t, service, before)
	if now := c.tasks(t, service); len(now) != tasks {
		t.Errorf("there were %d tasks, and are %+v", tasks, now)
	}
}

func (c *cluster) localImage(t *testing.T) {
	image := c.push(t, "local:latest", "1")
	c.DockerAt(t, c.Nodes[0].Host(), "pull", image)
	c.setFault(t, registry.Fault{Refuse: true})
	c.create(t, "local", "--mode", "global", "--with-registry-auth", image)
	c.waitForRelease(t, "local", "1", 2)
	shown := c.Docker(t, "service", "ps", "--no-trunc", "--filter=desired-state=running", "--format={{.Error}}", "local")
	if strings.Count(shown, "in place of the registry's") != 2 {
		t.Errorf("the errors of the two running tasks are %q", shown)
	}
}

// builds uses a name that no registry has, while the worker has an older image of that name.
func (c *cluster) builds(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "tiny"), c.tiny, 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY tiny /bin/tiny\n"), 0o600))
	build := func(host, release string) {
		t.Helper()
		c.DockerAt(t, host, "build", "--label", releaseLabel+"="+release, "-t", "app", dir)
	}
	build(c.Nodes[1].Host(), "old")

	build(c.Nodes[0].DaemonHost, "1")
	c.create(t, "built", "--mode", "global", "--update-parallelism", "0", "app")
	c.deploy(t, "built", "app")
	t.Cleanup(func() { c.Docker(t, "stack", "rm", "built") })
	c.waitForRelease(t, "built", "1", 2)
	c.waitForRelease(t, "built_app", "1", 2)

	build(c.Nodes[0].DaemonHost, "2")
	c.update(t, "built", "--image", "app")
	c.deploy(t, "built", "app")
	c.waitForRelease(t, "built", "2", 2)
	c.waitForRelease(t, "built_app", "2", 2)
}

// skippedLayers uses an image whose first layer the nodes have from docker load. containerd's store then does
// not download that layer, and cannot export the image.
func (c *cluster) skippedLayers(t *testing.T) {
	longtest.Only(t)
	base, err := registry.RandomLayer(1 << 10)
	must(t, err)
	archive, err := base.Archive("base:1")
	must(t, err)
	file := filepath.Join(t.TempDir(), "base.tar")
	must(t, os.WriteFile(file, archive, 0o600))
	c.Docker(t, "load", "--input", file)
	push := func(release string) {
		image := c.image(release)
		image.Layers = []registry.Layer{base, c.layer}
		must(t, c.registry.Push(t.Context(), "skipped", "latest", image))
	}
	image, manager, worker := registry.Host+"/skipped:latest", c.Nodes[0], c.Nodes[1]
	push("1")
	c.DockerAt(t, manager.Host(), "pull", image)
	eventually(t, func() error { return labtest.Get(manager.DaemonHost, "/images/"+image+"/json", nil) })
	push("2")

	t.Log("a container on the other node, which has no login, does not get the newer release")
	create := []string{"create", "--name=skipped", "--env=constraint:node==" + worker.Name, image, "tiny"}
	_, err = c.CLI.Output(manager.DaemonHost, c.Dir, create...)
	switch incomplete := c.DockerAt(t, manager.Host(), "inspect", "--format={{.Os}}", image) == ""; {
	case incomplete && (err == nil || !strings.Contains(err.Error(), "cannot export image")):
		t.Errorf("with an incomplete image: %v", err)
	case !incomplete:
		must(t, err)
		if got := c.Docker(t, "inspect", "--format={{.Config.Labels.release}}", "skipped"); got != "1" {
			t.Errorf("the container has release %q", got)
		}
		if _, err := c.CLI.Output(manager.DaemonHost, c.Dir, "rmi", image); !strings.Contains(fmt.Sprint(err), "must force") {
			t.Errorf("rmi of an image whose copy is used: %v", err)
		}
		c.Docker(t, "rm", "skipped")
	}

	t.Log("a service follows the registry")
	c.create(t, "skipped", "--mode=global", "--update-parallelism=0", "--with-registry-auth",
		"--no-resolve-image", image)
	c.waitForRelease(t, "skipped", "2", 2)
	push("3")
	c.update(t, "skipped", "--force")
	c.waitForRelease(t, "skipped", "3", 2)
}

// platforms uses an index with another platform as its first variant. All machines of a lab have the
// same platform, so the manager has that variant under the name, as one of that platform would.
func (c *cluster) platforms(t *testing.T) {
	foreign := c.image("foreign")
	foreign.Architecture = "s390x"
	must(t, c.registry.Push(t.Context(), "both", "latest", foreign, c.image("native")))
	image := registry.Host + "/both:latest"
	c.DockerAt(t, c.Nodes[0].Host(), "pull", "--platform", "linux/s390x", image)
	c.create(t, "both", "--mode", "global", "--with-registry-auth", "--no-resolve-image", image)
	c.waitForRelease(t, "both", "native", 2)

	t.Log("with the digest that the command line adds")
	c.update(t, "both", "--with-registry-auth", "--update-parallelism=0", "--image", image)
	eventually(t, func() error {
		if state := c.Docker(t, "service", "inspect", "--format", "{{.UpdateStatus}}", "both"); !strings.Contains(state, "completed") {
			return fmt.Errorf("the update is %s", state)
		}
		return nil
	})
	c.waitForRelease(t, "both", "native", 2)
}

func (c *cluster) badUpdates(t *testing.T) {
	image := c.push(t, "good:latest", "1")
	for _, bad := range []struct {
		service, reason string
		update          []string
	}{
		{"missing-tag", "good:missing", []string{"--image", registry.Host + "/good:missing"}},
		{"missing-source", "/no/such/dir", []string{"--mount-add", "type=bind,source=/no/such/dir,target=/data"}},
	} {
		t.Run(bad.service, func(t *testing.T) {
			c.create(t, bad.service, "--update-order", "stop-first", "--with-registry-auth", image)
			before := c.waitForRelease(t, bad.service, "1", 1)
			c.update(t, bad.service, bad.update...)
			c.waitForError(t, bad.service, bad.reason)
			c.checkUntouched(t, bad.service, before)
		})
	}
}

// slowPull updates to an image that takes minutes to pull.
func (c *cluster) slowPull(t *testing.T) {
	c.create(t, "pulling", "--update-order", "stop-first", "--with-registry-auth", c.push(t, "pulling:1", "1"))
	before := c.waitForRelease(t, "pulling", "1", 1)
	ballast, err := registry.RandomLayer(1 << 20)
	must(t, err)
	next := c.image("2")
	next.Layers = append(next.Layers, ballast)
	must(t, c.registry.Push(t.Context(), "pulling", "2", next))
	c.setFault(t, registry.Fault{Rate: 4 << 10})
	c.update(t, "pulling", "--with-registry-auth", "--image", registry.Host+"/pulling:2")
	eventually(t, func() error {
		tasks := c.tasks(t, "pulling")
		if !slices.ContainsFunc(tasks, func(task task) bool { return task.Status.State == "preparing" }) {
			return fmt.Errorf("no task is being prepared: %+v", tasks)
		}
		return nil
	})
	c.checkUntouched(t, "pulling", before)
}

func (c *cluster) changedLogin(t *testing.T) {
	c.create(t, "login", "--with-registry-auth", c.push(t, "login:1", "1"))
	before := c.waitForRelease(t, "login", "1", 1)
	must(t, c.registry.SetPassword("second"))
	c.login(t)

	c.update(t, "login", "--image", c.push(t, "login:2", "2"))
	c.waitForError(t, "login", `(?i)unauthorized|authorization failed|authentication required`, "--with-registry-auth")
	c.checkUntouched(t, "login", before)

	c.update(t, "login", "--with-registry-auth")
	c.waitForRelease(t, "login", "2", 1)

	t.Log("the remedy has resolved the name")
	c.push(t, "login:2", "3")
	c.Docker(t, "service", "scale", "--detach", "login=2")
	c.waitForRelease(t, "login", "2", 2)
}

const helperFormat = `#!/bin/sh
read -r server
[ "$1" = get ] && [ "$server" = %[1]s ] || { echo credentials not found in native keychain; exit 1; }
echo '{"ServerURL": "%[1]s", "Username": "%[2]s", "Secret": "%[3]s"}'
`

func (c *cluster) credentialHelper(t *testing.T) {
	installHelper := func() {
		t.Helper()
		path := filepath.Join(c.Dir, "docker-credential-lab")
		script := fmt.Appendf(nil, helperFormat, registry.Host, registry.User, c.registry.Password())
		must(t, os.WriteFile(path+".new", script, 0o700))
		must(t, os.Rename(path+".new", path))
	}
	installHelper()
	config := filepath.Join(c.Dir, "registry-config")
	must(t, os.Mkdir(config, 0o700))
	helpers := fmt.Appendf(nil, `{"credHelpers": {%q: "lab"}}`, registry.Host)
	must(t, os.WriteFile(filepath.Join(config, "config.json"), helpers, 0o600))
	for _, n := range c.Nodes {
		n.Daemon.Stop(t)
		n.Daemon.Args = append(n.Daemon.Args, "--registry-config", config)
		must(t, n.Start(t.Context()))
	}
	must(t, c.AwaitReady(t.Context()))

	t.Log("without a stored login")
	c.create(t, "helped", "--mode", "global", "--update-parallelism", "0", c.push(t, "helped:1", "1"))
	c.waitForRelease(t, "helped", "1", 2)

	t.Log("with a stored login that has expired, whatever the registry calls that")
	c.update(t, "helped", "--with-registry-auth")
	must(t, c.registry.SetFault(t.Context(), registry.Fault{OddRefusal: true}))
	defer func() { must(t, c.registry.SetFault(t.Context(), registry.Fault{})) }()
	must(t, c.registry.SetPassword("third"))
	installHelper()
	c.update(t, "helped", "--image", c.push(t, "helped:2", "2"))
	c.waitForRelease(t, "helped", "2", 2)
}
