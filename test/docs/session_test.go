//go:build linux

package docs

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/simengine"
	"github.com/skep/skep/test/harness"
)

// images are those that the pages use. All are the program box.
var images = []string{"nginx:latest", "nginx:1.28", "nginx:1.29", "redis:latest", "postgres:latest", "alpine:latest"}

// TestSwarmPages_run runs the commands of pages about swarms on the manager of two machines with real
// engines.
func TestSwarmPages_run(t *testing.T) {
	s := newSwarm(t)
	runPages(t, `^docker (-H \S+ )?(stats|events|logs -f|swarm)`, func(ctx context.Context, script string) *exec.Cmd {
		return s.Lab.Command(ctx, "n1", "sh", "-c", "export DOCKER_HOST=unix:///run/skep.sock PATH=$PATH:"+filepath.Dir(s.Exe)+"; cd "+s.Dir+"\n"+script)
	}, "services.md", "updates.md", "jobs.md", "secrets.md", "networks.md", "containers.md")
}

// TestManagePages_run runs the commands of pages about skep manage on three simulated engines.
func TestManagePages_run(t *testing.T) {
	docker := newestDocker(t)
	dir, err := os.MkdirTemp("", "docs") // short enough for unix sockets
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	for _, name := range []string{"n1", "n2", "n3"} {
		l, err := net.Listen("unix", filepath.Join(dir, name+".sock"))
		if err != nil {
			t.Fatal(err)
		}
		engine := simengine.New(simengine.Config{Name: name, Labels: []string{"disk=ssd", "rack=a"}})
		go simengine.Serve(t.Context(), engine, l)
	}
	host := "unix://" + filepath.Join(dir, "skep.sock")
	manager := exec.CommandContext(t.Context(), labtest.Binary(t), "manage", "-H", host, "--state-dir", dir, "unix://"+dir+"/n[1:3].sock")
	manager.Cancel = func() error { return manager.Process.Signal(syscall.SIGTERM) }
	if err := manager.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = manager.Wait() }) // it was terminated
	api := connect(t, host)
	labtest.Eventually(t, time.Minute, func() error {
		info, err := api.Info(t.Context(), client.InfoOptions{})
		if err == nil && info.Info.NCPU == 0 {
			err = errors.New("no engine is healthy yet")
		}
		return err
	})
	runPages(t, `^docker (stats|events|logs|load|save|.*build|volume create$)|--build-arg`, func(ctx context.Context, script string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "sh", "-c", script)
		cmd.Env = append(os.Environ(), "DOCKER_HOST="+host, "PATH="+filepath.Dir(docker)+":"+os.Getenv("PATH"))
		cmd.Dir = dir
		return cmd
	}, "using.md", "placement.md")
}

// runPages runs the commands of each page from top to bottom, except for those that match excluded,
// and then removes what they have created.
func runPages(t *testing.T, excluded string, shell func(ctx context.Context, script string) *exec.Cmd, names ...string) {
	t.Helper()
	skip := regexp.MustCompile(excluded)
	run := func(script string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		out, err := shell(ctx, script).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out[max(0, len(out)-1000):])
		}
		return nil
	}
	pages := readPages(t)
	for _, name := range names {
		i := slices.IndexFunc(pages, func(p page) bool { return filepath.Base(p.path) == name })
		if i < 0 {
			t.Fatalf("the manual has no page %s", name)
		}
		p := pages[i]
		count := 0
		for _, b := range p.blocks {
			for _, s := range statements(t, p.path, b.script()) {
				if !isComplete(s) || skip.MatchString(s.text) {
					continue
				}
				count++
				began := time.Now()
				if err := run(strings.Replace(s.text, " -it ", " -i ", 1)); err != nil { // there is no terminal
					t.Errorf("%s:%d: %s: %v", p.path, b.line, s.text, err)
				}
				t.Logf("%4.1f s  %s", time.Since(began).Seconds(), s.text)
			}
		}
		if count == 0 {
			t.Errorf("%s: no command was run", p.path)
		}
		// Containers of tasks may end meanwhile, which is an error that doesn't matter.
		_ = run(`docker service ls -q | xargs -r docker service rm; docker ps -aq | xargs -r docker rm -fv`)
	}
}

var placeholder = regexp.MustCompile(`(^|[ =/])[A-Z]{3,}($|[ :/])`)

// isComplete reports whether a statement can be typed as it is: it has no placeholders, and uses only
// docker and skep's commands for swarms, which leave this machine as it is.
func isComplete(s statement) bool {
	for _, words := range s.commands {
		if words[0] != "docker" && words[0] != "printf" && !(words[0] == "skep" && len(words) > 1 && slices.Contains([]string{"image", "net"}, words[1])) {
			return false
		}
	}
	return len(s.commands) > 0 && !strings.Contains(s.text, "…") && !placeholder.MatchString(s.text)
}

// newSwarm starts a swarm in which n1 is a manager and n2 a worker.
func newSwarm(t *testing.T) *harness.Swarm {
	t.Helper()
	s := harness.Machines(t, lab.Config{}, 2)
	files := rootFS(t)
	for _, n := range s.Nodes {
		loadImages(t, n.Host(), files)
	}
	s.AddFlags("--run-here", "-H", "unix:///run/skep.sock")
	if err := s.Form(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	return s
}

func connect(t *testing.T, host string) *client.Client {
	t.Helper()
	api, err := client.New(client.WithHost(host))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	return api
}

// rootFS returns a tar archive with the program box as a container's shell.
func rootFS(t *testing.T) []byte {
	t.Helper()
	program := filepath.Join(t.TempDir(), "box")
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, "./testdata/box")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the images' program: %v\n%s", err, out)
	}
	text, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, text := range map[string][]byte{"bin/sh": text, "etc/nginx/nginx.conf": nil} {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(text); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

func loadImages(t *testing.T, host string, files []byte) {
	t.Helper()
	api := connect(t, host)
	progress, err := api.ImageImport(t.Context(), client.ImageImportSource{Source: bytes.NewReader(files), SourceName: "-"}, images[0],
		client.ImageImportOptions{Changes: []string{`ENTRYPOINT ["/bin/sh"]`, `CMD ["serve"]`, "EXPOSE 80"}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, progress); err != nil {
		t.Fatal(err)
	}
	for _, name := range images[1:] {
		if _, err := api.ImageTag(t.Context(), client.ImageTagOptions{Source: images[0], Target: name}); err != nil {
			t.Fatal(err)
		}
	}
}
