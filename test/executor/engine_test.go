//go:build linux

package executor_test

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/test/programs"
)

const (
	// stepTimeout is the time limit of a test step. It detects hangs and does not
	// measure speed.
	stepTimeout = 2 * time.Minute
	// tiny is the name of the engine's image.
	tiny = "tiny:1"
)

// testEngine is a machine with an engine whose containers survive its restarts.
type testEngine struct {
	lab     *lab.Lab
	exe     string // path of skep
	machine lab.Machine
	files   string // a tmpfs that the engine can access, too
	tiny    string // path of the program in the image
	engine  *client.Client
}

func newTestEngine(tb testing.TB) *testEngine {
	tb.Helper()
	labtest.Skip(tb)
	dir, err := os.MkdirTemp("", "ex")
	if err != nil {
		tb.Fatal(err)
	}
	s := &testEngine{exe: labtest.Binary(tb), files: filepath.Join(dir, "files")}
	if err := os.Mkdir(s.files, 0o700); err != nil {
		tb.Fatal(err)
	}
	// The machine only sees mounts that existed before it was started.
	if err := unix.Mount("test", s.files, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=0700"); err != nil {
		tb.Fatalf("mount a tmpfs: %v", err)
	}
	tb.Cleanup(func() {
		if err := unix.Unmount(s.files, unix.MNT_DETACH); err != nil {
			tb.Error(err)
		}
		_ = os.RemoveAll(dir)
	})
	s.tiny = programs.Tiny(tb)
	s.lab = labtest.Up(tb, lab.Config{Exe: s.exe, DockerdFlags: []string{"--live-restore"}, Images: []string{programs.TinyImage(tb, tiny)}}, 1)
	s.machine = s.lab.Machines()[0]
	if s.engine, err = client.New(client.WithHost(s.machine.Host())); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = s.engine.Close() })
	return s
}

// executor starts an executor that runs until the end of the test, or until end
// is called, which discards its state in memory like the end of the process.
func (s *testEngine) executor(tb testing.TB, change ...func(*docker.Config)) (e *docker.Executor, end func()) {
	tb.Helper()
	cfg := docker.Config{Address: s.machine.Host(), Files: s.files}
	for _, change := range change {
		change(&cfg)
	}
	e, err := docker.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()
	ended := false
	end = func() {
		if ended {
			return
		}
		ended = true
		cancel()
		if err := <-done; err != nil {
			tb.Errorf("Run: %v", err)
		}
	}
	tb.Cleanup(end)
	return e, end
}

// task returns a task of a service that runs tiny.
func task(service string, args ...string) *swarmv1.Task {
	return &swarmv1.Task{
		Id: randomid.New(), ServiceId: "service-" + service, Slot: 1, NodeId: "node", SpecVersion: &swarmv1.Version{Index: 1},
		ServiceAnnotations: &swarmv1.Annotations{Name: service},
		Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Image: tiny, Command: append([]string{"tiny"}, args...),
		}}},
	}
}

// timeoutContext returns a context with a timeout.
func timeoutContext(tb testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(tb.Context(), stepTimeout)
	tb.Cleanup(cancel)
	return ctx
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// startError drops the readiness from the result of Start.
func startError(_ extension.Readiness, err error) error { return err }

// containers returns the names of all containers of the engine.
func (s *testEngine) containers(tb testing.TB) []string {
	tb.Helper()
	list, err := s.engine.ContainerList(timeoutContext(tb), client.ContainerListOptions{All: true})
	must(tb, err)
	names := []string{}
	for _, c := range list.Items {
		names = append(names, strings.TrimPrefix(c.Names[0], "/"))
	}
	return names
}

// networksLeft returns all networks except the engine's default ones.
func (s *testEngine) networksLeft(tb testing.TB) []string {
	tb.Helper()
	list, err := s.engine.NetworkList(timeoutContext(tb), client.NetworkListOptions{Filters: client.Filters{}.Add("type", "custom")})
	must(tb, err)
	names := []string{}
	for _, n := range list.Items {
		names = append(names, n.Name)
	}
	return names
}

func (s *testEngine) filesLeft(tb testing.TB) []string {
	tb.Helper()
	entries, err := os.ReadDir(s.files)
	must(tb, err)
	names := []string{}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func containerName(t *swarmv1.Task) string {
	return t.GetServiceAnnotations().GetName() + ".1." + t.GetId()
}

func itoa(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
