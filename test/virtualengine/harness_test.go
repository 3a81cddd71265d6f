//go:build linux

package virtualengine

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

const (
	// envsVar is the environment variable that passes the test environments to
	// the process that runs the tests.
	envsVar = "SKEP_TEST_STAGES"
	// parallelTests is the number of tests that run in parallel.
	parallelTests = 2
	// machines is the number of engines in a lab; some tests need exactly three.
	machines = 3
	// maxContainersN3 is the maximum number of containers on n3.
	maxContainersN3 = 30
	// tiny is the image that all engines have.
	tiny = "tiny:1"
	// registryHost is the registry's address on the lab's LAN.
	registryHost = "10.99.0.1:5000"
)

// programs holds the paths of the executables that tests need.
type programs struct {
	Skep     string // the program under test
	Registry string // built from testdata/registry
	Tiny     string // built from testdata/tiny, statically linked
}

// testEnv is a lab with a manager. At most one test uses it at a time.
type testEnv struct {
	programs
	Dir     string // its path is short enough for unix sockets
	LabName string

	lab     *lab.Lab
	clis    []labtest.CLI
	manager *manager
}

// free holds the idle test environments, in the process that runs the tests. It
// is nil where engines cannot run; unsupported then has the reason.
var (
	idleEnvs    chan *testEnv
	unsupported error
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.list").Value.String() != "" {
		os.Exit(m.Run())
	}
	if given := os.Getenv(envsVar); given != "" {
		os.Exit(runInEnvs(m, given))
	}
	if unsupported = supported(); unsupported == nil {
		os.Exit(supervise())
	}
	if os.Getenv("SKEP_TEST_STRICT") == "1" {
		fmt.Fprintln(os.Stderr, "SKEP_TEST_STRICT=1, but real engines cannot run here:", unsupported)
		os.Exit(1)
	}
	os.Exit(m.Run()) // every test is skipped with the reason
}

func supported() error {
	if err := lab.Supported(); err != nil {
		return err
	}
	if len(labtest.CLIs()) == 0 {
		return errors.New("there is no docker CLI in PATH")
	}
	return nil
}

// supervise builds the test environments, runs the tests in a separate process,
// and removes the environments.
func supervise() (code int) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	defer stop()
	began := time.Now()
	dir, err := os.MkdirTemp("", "ve")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	p, image, err := buildPrograms(ctx, dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	envs, errs := make([]*testEnv, parallelTests), make([]error, parallelTests)
	var wg sync.WaitGroup
	for i := range envs {
		wg.Go(func() { envs[i], errs[i] = newTestEnv(ctx, p, image, i) })
	}
	wg.Wait()
	defer func() {
		for _, s := range envs {
			if err := s.remove(); err != nil {
				fmt.Fprintln(os.Stderr, "cannot remove a test environment:", err)
				code = max(code, 1)
			}
		}
	}()
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, "build the test environments:", err)
		return 1
	}
	if testing.Verbose() {
		fmt.Printf("%d test environments are up after %s\n", parallelTests, time.Since(began).Round(time.Millisecond))
	}
	return runTests(ctx, envs)
}

// buildPrograms builds the programs and the image tiny in dir.
func buildPrograms(ctx context.Context, dir string) (p programs, image string, err error) {
	p = programs{Skep: os.Getenv("SKEP_BIN"), Registry: filepath.Join(dir, "registry"), Tiny: filepath.Join(dir, "tiny")}
	if p.Skep == "" {
		p.Skep = filepath.Join(dir, "skep")
		args := []string{"build", "-o", p.Skep}
		if os.Getenv("SKEP_TEST_RACE") == "1" {
			args = append(args, "-race")
		}
		if err := goTool(ctx, append(args, "github.com/skep/skep/cmd/skep")...); err != nil {
			return p, "", err
		}
	}
	for path, pkg := range map[string]string{p.Tiny: "./testdata/tiny", p.Registry: "./testdata/registry"} {
		if err := goTool(ctx, "build", "-trimpath", "-ldflags=-s -w", "-o", path, pkg); err != nil {
			return p, "", err
		}
	}
	image, err = p.writeTinyImage(dir)
	return p, image, err
}

// newTestEnv starts everything but the manager, which tests stop and start. The
// caller must remove the result, also after an error.
func newTestEnv(ctx context.Context, p programs, image string, number int) (*testEnv, error) {
	dir, err := os.MkdirTemp("", "ve")
	if err != nil {
		return &testEnv{}, err
	}
	s := &testEnv{programs: p, Dir: dir, LabName: fmt.Sprintf("ve%s%c", strconv.FormatInt(int64(os.Getpid()), 36), 'a'+number)}
	if s.lab, err = s.newLab(image); err != nil {
		return s, err
	}
	return s, s.lab.Up(ctx, machines)
}

func goTool(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	if args[0] == "build" && args[1] == "-trimpath" {
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // it must run in images without a libc
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

func (s *testEnv) newLab(images ...string) (*lab.Lab, error) {
	return lab.New(lab.Config{
		Name: s.LabName, Dir: filepath.Join(s.Dir, "lab"), Exe: s.Skep, Images: images,
		DockerdFlags: []string{"--insecure-registry", registryHost},
		Labels: []lab.Label{
			{Machine: "n1", Key: "rack", Value: "a"},
			{Machine: "n2", Key: "rack", Value: "b"},
			{Machine: "n3", Key: "rack", Value: "c"},
			{Machine: "n3", Key: "disk", Value: "ssd"},
			{Machine: "n3", Key: "containerslots", Value: strconv.Itoa(maxContainersN3)},
			{Key: "zone", Value: "east-1"},
		},
	})
}

func runTests(ctx context.Context, envs []*testEnv) int {
	exe, err := os.Executable()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	handed, err := json.Marshal(envs)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	cmd := exec.CommandContext(ctx, exe, append(os.Args[1:], fmt.Sprint("-test.parallel=", parallelTests))...)
	cmd.Env = append(os.Environ(), envsVar+"="+string(handed))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 20 * time.Second
	err = cmd.Run()
	if code := cmd.ProcessState.ExitCode(); err == nil || code > 0 {
		return code
	}
	fmt.Fprintln(os.Stderr, "the tests ended early:", err)
	return 1
}

// remove removes the lab and all programs on its LAN: managers and the registry.
func (s *testEnv) remove() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if s.lab != nil {
		if err := s.lab.Down(ctx); err != nil {
			return err
		}
	}
	if s.Dir == "" {
		return nil
	}
	return os.RemoveAll(s.Dir)
}

// runInEnvs runs the tests in the given environments.
func runInEnvs(m *testing.M, given string) int {
	var envs []*testEnv
	if err := json.Unmarshal([]byte(given), &envs); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	idleEnvs = make(chan *testEnv, len(envs))
	for _, s := range envs {
		if err := s.startMainManager(); err != nil {
			fmt.Fprintln(os.Stderr, "start the manager:", err)
			return 1
		}
		idleEnvs <- s
	}
	code := m.Run()
	for _, s := range envs {
		if err := s.manager.stop(); err != nil {
			fmt.Fprintln(os.Stderr, "stop the manager:", err)
			code = max(code, 1)
		}
	}
	return code
}

// startMainManager starts the manager and waits until it has found the engines.
func (s *testEnv) startMainManager() (err error) {
	if s.lab, err = s.newLab(); err != nil {
		return err
	}
	if err := os.MkdirAll(s.configDir(), 0o700); err != nil {
		return err
	}
	s.clis = labtest.CLIs()
	if s.manager, err = s.startManager("main"); err != nil {
		return err
	}
	_, err = s.waitEngines(s.manager, machines)
	return err
}

// configDir is the configuration directory of the docker CLI, so that the user's
// own is not used.
func (s *testEnv) configDir() string { return filepath.Join(s.Dir, "docker-config") }
