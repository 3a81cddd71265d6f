//go:build linux

package images_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/registry"
)

var waitTimeout = flag.Duration("wait", 2*time.Minute, "how long a test waits for something that must happen")

// releaseLabel is the label of an image, and so of its containers, that tells releases apart.
const releaseLabel = "release"

func TestMain(m *testing.M) {
	if err := os.Setenv("DOCKER_BUILDKIT", "0"); err != nil { // BuildKit needs a plugin that may be missing
		panic(err)
	}
	os.Exit(m.Run())
}

// cluster is a swarm of a manager and a worker, and a registry to which the user has logged in.
type cluster struct {
	*harness.Swarm
	registry *registry.Registry
	tiny     []byte // the program of all images
	layer    registry.Layer
}

// engine selects the Docker Engine of a machine. The zero value is the lab's default.
type engine struct {
	version string // as in scripts/engine.sh
	flags   []string
}

func newCluster(t *testing.T, manager, worker engine) *cluster {
	t.Helper()
	labtest.Skip(t)
	if _, err := exec.LookPath(registry.Program); err != nil && os.Getenv("SKEP_TEST_STRICT") != "1" {
		t.Skipf("%v; make setup-tests installs it", err)
	}
	c := &cluster{Swarm: harness.On(t, startLab(t, manager, worker))}
	var err error
	c.tiny, err = os.ReadFile(programs.Tiny(t))
	must(t, err)
	c.layer, err = registry.NewLayer("bin/tiny", c.tiny)
	must(t, err)
	c.registry, err = registry.Start(t.Context(), c.Lab, "first")
	must(t, err)
	t.Cleanup(func() { must(t, c.registry.Close()) })
	c.AddEnv(harness.AskRegistries, "PATH="+c.Dir+":"+os.Getenv("PATH")) // for credential helpers
	must(t, c.Form(t.Context(), 1, harness.LongHeartbeat))
	c.login(t)
	return c
}

// startLab starts a machine for each engine.
func startLab(t *testing.T, engines ...engine) *lab.Lab {
	t.Helper()
	helper := programs.LabHelper(t)
	whole := labtest.New(t, lab.Config{Exe: helper})
	for i, e := range engines {
		cfg := lab.Config{
			Name: whole.Name(), Dir: whole.Dir(), Exe: helper,
			DockerdFlags: slices.Concat(labtest.NoFirewall(), []string{registry.EngineFlag}, e.flags),
		}
		if e.version != "" {
			cfg.Dockerd = labtest.Engine(t, e.version)
		}
		l, err := lab.New(cfg)
		must(t, err)
		must(t, l.Up(t.Context(), i+1))
	}
	return whole
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	labtest.Eventually(t, *waitTimeout, check)
}

func (c *cluster) login(t *testing.T) {
	t.Helper()
	c.Docker(t, "login", "--username", registry.User, "--password", c.registry.Password(), registry.Host)
}

// setFault gives the registry a fault until the test ends.
func (c *cluster) setFault(t *testing.T, f registry.Fault) {
	t.Helper()
	must(t, c.registry.SetFault(t.Context(), f))
	t.Cleanup(func() { must(t, c.registry.SetFault(context.Background(), registry.Fault{})) })
}

// image returns a release of the program tiny.
func (c *cluster) image(release string) registry.Image {
	return registry.Image{Labels: map[string]string{releaseLabel: release}, Layers: []registry.Layer{c.layer}}
}

// push pushes a release as REPOSITORY:TAG, and returns its full name. Releases of different repositories
// are different images, so that no test finds those of another on a node.
func (c *cluster) push(t *testing.T, name, release string) string {
	t.Helper()
	repository, tag, _ := strings.Cut(name, ":")
	image := c.image(release)
	image.Labels["repository"] = repository
	must(t, c.registry.Push(t.Context(), repository, tag, image))
	return registry.Host + "/" + name
}

// create creates a service, which is removed when the test ends. The last argument is its image.
func (c *cluster) create(t *testing.T, service string, args ...string) {
	t.Helper()
	c.Docker(t, slices.Concat([]string{
		"service", "create", "--detach", "--name", service, "--network", "host", // the cheapest one
		"--restart-delay", "100ms", "--update-monitor", "1s", "--rollback-monitor", "1s",
	}, args, []string{"tiny", "sleep"})...)
	t.Cleanup(func() { c.Docker(t, "service", "rm", service) })
}

func (c *cluster) update(t *testing.T, service string, flags ...string) {
	t.Helper()
	c.Docker(t, slices.Concat([]string{"service", "update", "--detach"}, flags, []string{service})...)
}

const stackFormat = `version: "3.8"
services:
  app:
    image: %s
    command: tiny sleep
    networks: [host]
    deploy: {mode: global, update_config: {parallelism: 0, monitor: 1s}}
networks: {host: {external: true, name: host}}
`

// deploy deploys a stack with the global service STACK_app.
func (c *cluster) deploy(t *testing.T, stack, image string) {
	t.Helper()
	file := filepath.Join(c.Dir, stack+".yml")
	must(t, os.WriteFile(file, fmt.Appendf(nil, stackFormat, image), 0o600))
	c.Docker(t, "stack", "deploy", "--with-registry-auth", "-c", file, stack)
}

// container is a running container of a task.
type container struct {
	node        *harness.Node
	id, release string
}

func (c container) String() string {
	return fmt.Sprintf("release %q on %s (%.12s)", c.release, c.node.Name, c.id)
}

// containers returns the running containers of a service, as the engines themselves list them.
func (c *cluster) containers(t *testing.T, service string) (all []container) {
	t.Helper()
	for _, n := range c.Nodes {
		var listed []struct {
			ID     string
			Labels map[string]string
		}
		filters := labtest.Filters("status=running", "label=com.docker.swarm.service.name="+service)
		must(t, labtest.Get(n.Host(), "/containers/json?"+filters, &listed))
		for _, l := range listed {
			all = append(all, container{n, l.ID, l.Labels[releaseLabel]})
		}
	}
	return all
}

// task has the used fields of a task of the API.
type task struct {
	ID, DesiredState string
	Status           struct{ State, Err string }
}

// tasks returns all tasks of a service, also former ones, in the order of their IDs.
func (c *cluster) tasks(t *testing.T, service string) (all []task) {
	t.Helper()
	must(t, labtest.Get(c.Nodes[0].DaemonHost, "/tasks?"+labtest.Filters("service="+service), &all))
	slices.SortFunc(all, func(a, b task) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// runningTasks returns the tasks of a service that run and are to go on running.
func (c *cluster) runningTasks(t *testing.T, service string) []task {
	t.Helper()
	return slices.DeleteFunc(c.tasks(t, service), func(task task) bool {
		return task.DesiredState != "running" || task.Status.State != "running"
	})
}

// waitForRelease waits until a service has that many running tasks, all of one release, and returns
// their containers.
func (c *cluster) waitForRelease(t *testing.T, service, release string, count int) (running []container) {
	t.Helper()
	eventually(t, func() error {
		running = c.containers(t, service)
		mixed := slices.ContainsFunc(running, func(c container) bool { return c.release != release })
		if mixed || len(running) != count || len(c.runningTasks(t, service)) != count {
			return fmt.Errorf("want %d of release %q, %s runs %v; its tasks: %+v",
				count, release, service, running, c.tasks(t, service))
		}
		return nil
	})
	return running
}

// waitForError waits until the error of a task of a service matches all patterns.
func (c *cluster) waitForError(t *testing.T, service string, patterns ...string) {
	t.Helper()
	eventually(t, func() error {
		tasks := c.tasks(t, service)
		for _, task := range tasks {
			misses := func(pattern string) bool { return !regexp.MustCompile(pattern).MatchString(task.Status.Err) }
			if !slices.ContainsFunc(patterns, misses) {
				return nil
			}
		}
		return fmt.Errorf("no task of %s has an error like %q: %+v", service, patterns, tasks)
	})
}

// checkUntouched checks that a service has the same containers as before, and that none is about to stop.
func (c *cluster) checkUntouched(t *testing.T, service string, before []container) {
	t.Helper()
	if now := c.containers(t, service); !slices.Equal(now, before) || len(c.runningTasks(t, service)) != len(before) {
		t.Fatalf("%s ran %v and runs %v; its tasks: %+v", service, before, now, c.tasks(t, service))
	}
}
