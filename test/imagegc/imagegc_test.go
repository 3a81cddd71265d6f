package imagegc_test

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
)

const (
	registry = "10.99.0.1:5000"
	repo     = registry + "/app"
	patience = 3 * time.Minute
)

func TestImageGC_freesTheDiskOfAWorker(t *testing.T) {
	t.Run("overlay2", func(t *testing.T) { testImageGC(t, "--storage-driver=overlay2") })
	t.Run("containerd", func(t *testing.T) {
		help, err := exec.CommandContext(t.Context(), cmp.Or(os.Getenv("DOCKERD"), "dockerd"), "--help").Output()
		if err != nil || !strings.Contains(string(help), "--feature") {
			t.Skipf("the engine has no flag for containerd's image store (error: %v)", err)
		}
		testImageGC(t, "--feature=containerd-snapshotter")
	})
}

func testImageGC(t *testing.T, store string) {
	s := newSwarm(t, store)
	// In the order of their use. The images that must stay are the oldest.
	kept := []string{"before", "after", "offline", "tagged", "container", "lost", "previous"}
	removed := []string{"by-tag", "by-digest", "moved"}
	digests, ids := map[string]string{}, map[string]string{}
	s.docker(s.engine2, "pull", s.push("before", digests))
	for _, name := range slices.Concat(kept, removed, []string{"newest"}) {
		image := repo + ":" + name
		switch name {
		case "before":
		case "by-digest":
			image = s.push(name, digests) + "@" + digests[name]
		case "newest":
			image = s.push("moved", digests)
		default:
			s.push(name, digests)
		}
		s.runTask(name, image)
		ids[name] = s.docker(s.engine2, "image", "inspect", "-f", "{{.Id}}", image)
	}
	s.docker(s.manager, "service", "create", "-d", "--name", "idle", "--replicas", "0", "--no-resolve-image",
		repo+":previous")
	s.docker(s.manager, "service", "update", "-d", "--no-resolve-image", "--image", repo+":other", "idle")
	s.docker(s.engine2, "pull", repo+":after")
	s.docker(s.engine2, "tag", repo+":tagged", "mine")
	s.docker(s.engine2, "create", repo+":container", "/none")
	manifests := filepath.Join(s.Dir, "docker/registry/v2/repositories/app/_manifests/revisions")
	s.must(os.RemoveAll(filepath.Join(manifests, strings.Replace(digests["lost"], ":", "/", 1))))

	s.fillTo(93)
	s.awaitWarning(s.worker, "nearly full on this node: 9")
	s.awaitWarning(s.manager, "nearly full on n2. Start skep daemon there with --image-gc-threshold")
	has := func(name string) bool {
		return strings.Contains(s.docker(s.engine2, "images", "-aq", "--no-trunc"), ids[name])
	}

	// The records survive a restart. The worker now has a login only from its credential helper.
	restart := func(threshold string) {
		s.daemon.Args = append(s.daemon.Args, "--image-gc-threshold", threshold, "--registry-config", s.helperConfig())
		s.daemon.Start(t)
	}
	s.daemon.Stop(t)
	s.docker(s.engine2, "pull", repo+":offline")
	restart("92%")
	labtest.Eventually(t, patience, func() error { return s.logHas("removed an image") })
	s.daemon.Stop(t)
	if has("by-tag") || !has("by-digest") {
		t.Errorf("want only the least recently used image removed:\n%s", s.daemon.Tail(4000))
	}

	restart("1%")
	labtest.Eventually(t, patience, func() error { return s.logHas("were not found in their registries") })
	for name := range ids {
		if want := slices.Contains(kept, name); has(name) != want {
			t.Errorf("the worker has the image %q: got %v, want %v", name, !want, want)
		}
	}
	s.fillTo(95)
	s.awaitWarning(s.manager, "nearly full on n2. skep cannot remove enough")
}

// swarm is a manager, a worker with a disk of 100 MiB, and a registry with a password.
type swarm struct {
	*harness.Swarm
	t                                 *testing.T
	disk                              string
	manager, worker, engine1, engine2 string           // addresses
	daemon                            *labtest.Process // of the worker
}

func newSwarm(t *testing.T, store string) *swarm {
	cfg := lab.Config{DockerdFlags: []string{store, "--insecure-registry=" + registry}}
	s := &swarm{Swarm: harness.Machines(t, cfg, 2), t: t}
	n1, n2 := s.Nodes[0], s.Nodes[1]
	s.manager, s.worker = n1.DaemonHost, n2.DaemonHost
	s.engine1, s.engine2 = n1.Host(), n2.Host()
	s.daemon = n2.Daemon
	s.disk = filepath.Join(s.Lab.Dir(), "n2", "data")
	s.must(s.Lab.Stop(t.Context(), "n2"))
	s.shell("mount -t tmpfs -o size=100m tmpfs " + s.disk)
	s.must(s.Lab.Start(t.Context(), "n2"))

	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	s.must(err)
	s.Spawn(t, lab.Hub, "registry", "docker-registry", "serve", s.write("registry.yml", fmt.Sprintf(
		"version: 0.1\nstorage: {filesystem: {rootdirectory: %s}}\n"+
			"http: {addr: %q}\nauth: {htpasswd: {realm: r, path: %s}}",
		s.Dir, registry, s.write("htpasswd", "user:"+string(hash)))))
	s.retry(s.engine1, "login", "-u", "user", "-p", "secret", registry)
	s.AddEnv(harness.AskRegistries, "PATH="+s.Dir+":"+os.Getenv("PATH"))
	s.must(s.Form(t.Context(), 1))
	return s
}

func (s *swarm) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *swarm) write(name, content string) string {
	path := filepath.Join(s.Dir, name)
	s.must(os.WriteFile(path, []byte(content), 0o700))
	return path
}

func (s *swarm) docker(host string, args ...string) string {
	s.t.Helper()
	return s.DockerAt(s.t, host, args...)
}

func (s *swarm) retry(host string, args ...string) {
	s.t.Helper()
	labtest.Eventually(s.t, patience, func() error {
		_, err := s.CLI.Output(host, s.Dir, args...)
		return err
	})
}

// shell runs a script on the worker.
func (s *swarm) shell(script string) {
	s.t.Helper()
	if out, err := s.Lab.Command(s.t.Context(), "n2", "sh", "-c", script).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func (s *swarm) fillTo(percent int) {
	s.shell(fmt.Sprintf("cd %s && head -c $((%d * 1024 - $(df -k --output=used . | tail -1)))K /dev/zero >>filler",
		s.disk, percent))
}

// push pushes a new image of 2 MiB with a tag, notes its digest, and returns its name.
func (s *swarm) push(tag string, digests map[string]string) string {
	image, content := repo+":"+tag, make([]byte, 2<<20)
	_, _ = rand.Read(content) // never fails
	s.docker(s.engine1, "load", "-i", labtest.ImageTar(s.t, image, map[string][]byte{"content": content}))
	_, digest, _ := strings.Cut(s.docker(s.engine1, "push", image), ": digest: ")
	digests[tag], _, _ = strings.Cut(digest, " ")
	s.docker(s.engine1, "rmi", image)
	return image
}

// runTask makes the worker create and remove the container of a task. The images have no program.
func (s *swarm) runTask(name, image string) {
	awaitContainer := func(want bool) {
		labtest.Eventually(s.t, patience, func() error {
			if got := s.docker(s.engine2, "ps", "-aq"); (got != "") != want {
				return fmt.Errorf("containers %q; tasks: %s", got, s.docker(s.manager, "node", "ps", "--no-trunc", "n2"))
			}
			return nil
		})
	}
	s.docker(s.manager, "service", "create", "-d", "--name", name, "--constraint", "node.role==worker",
		"--restart-condition", "none", "--with-registry-auth", "--no-resolve-image", image, "/none")
	awaitContainer(true)
	s.docker(s.manager, "service", "rm", name)
	awaitContainer(false)
}

func (s *swarm) helperConfig() string {
	s.write("docker-credential-test", "#!/bin/sh\necho '{\"Username\": \"user\", \"Secret\": \"secret\"}'")
	return s.write("logins.json", fmt.Sprintf(`{"credHelpers": {%q: "test"}}`, registry))
}

func (s *swarm) awaitWarning(host, text string) {
	s.t.Helper()
	labtest.Eventually(s.t, patience, func() error {
		if got := s.docker(host, "info", "-f", "{{.Warnings}}"); !strings.Contains(got, text) {
			return fmt.Errorf("no warning has %q: %s", text, got)
		}
		return nil
	})
}

func (s *swarm) logHas(text string) error {
	if !strings.Contains(s.daemon.Tail(1<<20), text) {
		return fmt.Errorf("the worker's log lacks %q", text)
	}
	return nil
}
