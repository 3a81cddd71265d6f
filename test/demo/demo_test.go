//go:build linux

package demo

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// demoTimeout detects a demo that hangs; it does not measure speed.
const demoTimeout = 10 * time.Minute

// nobodyUID is the user ID that runs the demo when the tests are run by root.
const nobodyUID = 65534

// demoUser is a user with a copy of the demo, its programs, and a run directory.
type demoUser struct {
	t    *testing.T
	tree string
	name string // name of the demo, different from those that developers run
	env  []string
	root bool
}

// programs is the directory in which TestMain puts the programs that `make demo`
// builds. skep is that of $SKEP_BIN, if set.
var programs string

func TestMain(m *testing.M) {
	code, err := buildAnd(m.Run)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func buildAnd(run func() int) (code int, err error) {
	if programs, err = os.MkdirTemp("", "skepdemo"); err != nil {
		return 0, err
	}
	defer os.RemoveAll(programs)
	packages := []string{"./demo/engines"}
	if path := os.Getenv("SKEP_BIN"); path == "" {
		packages = append(packages, "./cmd/skep")
	} else {
		skep, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(filepath.Join(programs, "skep"), skep, 0o755)
		}
		if err != nil {
			return 0, err
		}
	}
	for _, pkg := range packages {
		build := exec.Command("go", "build", "-o", programs+"/", pkg)
		build.Dir = filepath.Join("..", "..")
		if out, err := build.CombinedOutput(); err != nil {
			return 0, fmt.Errorf("build %s: %w: %s", pkg, err, out)
		}
	}
	return run(), nil
}

// newDemoUser copies the demo for an unprivileged user, or for root.
func newDemoUser(t *testing.T, root bool) *demoUser {
	t.Helper()
	// Not t.TempDir: its name would make the paths of sockets too long.
	tree, err := os.MkdirTemp("/tmp", "skepdemo")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(tree) })
	repo := filepath.Join("..", "..")
	files := []string{"demo/demo.sh", "demo/simulated.sh", "demo/swarm.sh", "demo/compose.yaml", "demo/hello/Dockerfile", "scripts/setup.sh"}
	for _, path := range files {
		content, err := os.ReadFile(filepath.Join(repo, path))
		if err == nil {
			err = os.MkdirAll(filepath.Join(tree, filepath.Dir(path)), 0o755)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(tree, path), content, 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(filepath.Join(tree, "bin"), os.DirFS(programs)); err != nil {
		t.Fatal(err)
	}
	s := &demoUser{t: t, tree: tree, name: "d" + strconv.Itoa(os.Getpid()), root: root}
	s.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + tree, "XDG_RUNTIME_DIR=" + tree, "SKEP_DEMO_NAME=" + s.name}
	s.env = append(s.env, "GOCOVERDIR="+tree) // without one, the skep of make coverage prints a warning
	if !root && os.Geteuid() == 0 {
		err := filepath.WalkDir(tree, func(path string, _ os.DirEntry, err error) error {
			if err == nil {
				err = os.Chown(path, nobodyUID, nobodyUID)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if out, err := s.demo("down"); err != nil {
			t.Errorf("down: %v: %s", err, out)
		}
		s.checkCleanup()
	})
	return s
}

// runDir returns the directory of the demo's sockets.
func (s *demoUser) runDir() string {
	if s.root {
		return filepath.Join("/run", "skep-"+s.name)
	}
	return filepath.Join(s.tree, "skep-"+s.name)
}

var colours = regexp.MustCompile("\x1b\\[[0-9;]*m")

// demo runs demo.sh and returns its output.
func (s *demoUser) demo(args ...string) (string, error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), demoTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(s.tree, "demo", "demo.sh"), args...)
	cmd.Dir, cmd.Env = s.tree, s.env
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	if !s.root && os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobodyUID, Gid: nobodyUID}
	}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	// Background processes of the demo must not keep its output open.
	cmd.WaitDelay = 5 * time.Second
	err := cmd.Run()
	return colours.ReplaceAllString(out.String(), ""), err
}

// processes returns the running processes of this copy: the command line by pid.
func (s *demoUser) processes() map[int]string {
	s.t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		s.t.Fatal(err)
	}
	found := map[int]string{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		line, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline")) // the process may have ended
		if bytes.Contains(line, []byte(s.tree)) {
			found[pid] = strings.ReplaceAll(string(line), "\x00", " ")
		}
	}
	return found
}

func (s *demoUser) checkCleanup() {
	s.t.Helper()
	for pid, line := range s.processes() {
		s.t.Errorf("still running: %s", line)
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	if _, err := os.Stat(s.runDir()); !os.IsNotExist(err) {
		s.t.Errorf("%s is left (%v)", s.runDir(), err)
	}
}

// checkOutput fails the test unless the output contains these texts in this order.
func checkOutput(t *testing.T, out string, want ...string) {
	t.Helper()
	rest := out
	for _, w := range want {
		_, after, ok := strings.Cut(rest, w)
		if !ok {
			t.Fatalf("the output lacks %q (in this order):\n%s", w, out)
		}
		rest = after
	}
}

func needDocker(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("docker"); err != nil {
		t.Skip("no docker command line in PATH")
	}
}

func TestDemo_withoutRootUsesSimulatedEngines(t *testing.T) {
	needDocker(t)
	s := newDemoUser(t, false)
	out, err := s.demo("up")
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	checkOutput(t, out,
		"These engines are simulated, because a lab needs root",
		"run no programs",
		"# 50 simulated engines, and one skep manager that makes them one",
		"0 containers, 100 images, 400 processors, [Nodes 50]",
		"docker run -d --name web1",
		"simulated container sim_", // of docker run in the foreground
		"0.0.0.0:8080->80/tcp",
		`rack is "a", not d`,
		"simulated container web2 runs on sim-",
		"/front is on sim-",
		"front start on sim-",
		"is simulated, runs no programs and cannot do that; use a real Docker Engine",
		"The power of one engine fails",
		"Status Unhealthy",
		"Host Down",
		"And comes back",
		"web1",
		"export DOCKER_HOST=unix://"+s.runDir()+"/skep.sock",
	)

	t.Run("port conflicts and affinities determine the engines", func(t *testing.T) {
		on := map[string]string{}
		for _, m := range regexp.MustCompile(`/(\w+) is on (sim-\d+)`).FindAllStringSubmatch(out, -1) {
			on[m[1]] = m[2]
		}
		rack := func(name string) int {
			n, _ := strconv.Atoi(strings.TrimPrefix(on[name], "sim-"))
			return n % 3
		}
		if on["front"] == on["front2"] || rack("front") != 0 || rack("front2") != 0 || on["side"] != on["front"] {
			t.Errorf("the containers are on %v", on)
		}
	})

	t.Run("the demo can be restarted, even after it was killed", func(t *testing.T) {
		for pid, line := range s.processes() {
			if strings.Contains(line, "engines serve") {
				if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
					t.Fatal(err)
				}
			}
		}
		if out, err := s.demo("up"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if running := s.processes(); len(running) != 2 {
			t.Errorf("want only the engines and skep: %v", running)
		}
	})

	t.Run("down removes everything", func(t *testing.T) {
		if out, err := s.demo("down"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		s.checkCleanup()
	})
}

func TestDemo_failsWithTheReasonIfRealEnginesAreRequired(t *testing.T) {
	s := newDemoUser(t, false)
	out, err := s.demo("up", "real")
	if err == nil {
		t.Errorf("the demo succeeded: %s", out)
	}
	checkOutput(t, out, "No real Docker Engine can run here: a lab needs root")
}

func TestDemo_asRootWithoutDockerdUsesSimulatedEngines(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can be without the rest")
	}
	needDocker(t)
	s := newDemoUser(t, true)
	s.env = append(s.env, "DOCKERD=/nowhere/dockerd")
	out, err := s.demo("up")
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	checkOutput(t, out, "These engines are simulated, because", "/nowhere/dockerd", "Host Down", "export DOCKER_HOST=unix:///run/skep-")
}

func TestDemo_withoutTheDockerCLIExplainsHowToInstallIt(t *testing.T) {
	s := newDemoUser(t, false)
	tools := filepath.Join(s.tree, "tools")
	if err := os.Mkdir(tools, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"bash", "cat", "dirname", "env", "grep", "id", "mkdir", "nohup", "rm", "sleep", "uname"} {
		path, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(path, filepath.Join(tools, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s.env = append(s.env, "PATH="+tools)
	out, err := s.demo("up")
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	socket := s.runDir() + "/skep.sock"
	checkOutput(t, out, "These engines are simulated", "The docker command line is missing", "https://download.docker.com/linux/static/stable/",
		"curl --unix-socket "+socket+" http://skep/info")

	// The command that it suggests must work.
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	response, err := (&http.Client{Transport: transport}).Get("http://skep/info")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(body), `"SystemStatus"`) {
		t.Errorf("the response is %s (%v)", body, err)
	}
}

func TestDemo_rejectsANameThatIsAPath(t *testing.T) {
	s := newDemoUser(t, false)
	env := s.env
	s.env = append(env[:len(env):len(env)], "SKEP_DEMO_NAME=x/../y")
	out, err := s.demo("down")
	s.env = env
	if err == nil {
		t.Error("the demo accepted the name")
	}
	checkOutput(t, out, "SKEP_DEMO_NAME=x/../y: a name is a small letter")
}

func TestSetup_searchesForTheCLIPackageAfterUpdatingTheLists(t *testing.T) {
	dir := t.TempDir()
	for name, script := range map[string]string{
		"id":        "echo 0",
		"apt-cache": `[ "$*" = "show docker-cli" ] && [ -e ` + dir + `/fresh ]`,
		"apt-get":   `case $1 in update) : >` + dir + `/fresh ;; install) echo "$*" >` + dir + `/installed ;; esac`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	setup := exec.Command("/bin/sh", filepath.Join("..", "..", "scripts", "setup.sh"))
	setup.Env = []string{"PATH=" + dir}
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	installed, err := os.ReadFile(filepath.Join(dir, "installed"))
	if err != nil || !strings.Contains(string(installed), " docker-cli") {
		t.Errorf("it installed %s (%v)", installed, err)
	}
}
