//go:build linux

package clients

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// image contains the program tiny of skep's other tests. The engines have it,
// registries do not.
const image = "skep-clients:1"

// lab consists of two machines, n1 and n2, with a Docker Engine each.
type lab struct {
	dir  string // its path is short enough for unix sockets
	bin  string // programs built for the test
	skep string
	args []string // flags of every `skep lab` command
	// users is the number of tests that use the lab.
	users   atomic.Int32
	started bool // machines may exist
}

// endpoint is an address of the Docker API.
type endpoint struct {
	name  string
	swarm bool
	open  func(*testing.T, *lab) (host string)
}

const plainEngine = "Docker Engine"

var endpoints = []endpoint{
	{plainEngine, true, func(t *testing.T, l *lab) string {
		l.ok(t, l.engine("n1"), "docker swarm init --advertise-addr eth0")
		t.Cleanup(func() { l.ok(t, l.engine("n1"), "docker swarm leave --force") })
		return l.engine("n1")
	}},
	{"skep manage", false, func(t *testing.T, l *lab) string {
		host := l.start(t, "hub", "m", "manage", "nodes://10.99.0.11:2375,10.99.0.12:2375")
		l.ok(t, host, `until docker image inspect "$IMAGE" >/dev/null 2>&1; do sleep 0.2; done`) // it knows an engine
		return host
	}},
	{"skep daemon", true, func(t *testing.T, l *lab) string {
		n1 := l.start(t, "n1", "d1", "daemon", "--state-dir", filepath.Join(l.dir, "s1"))
		n2 := l.start(t, "n2", "d2", "daemon", "--state-dir", filepath.Join(l.dir, "s2"))
		l.ok(t, n1, "docker swarm init --advertise-addr eth0")
		l.ok(t, n2, "docker swarm join --advertise-addr eth0 --token "+l.ok(t, n1, "docker swarm join-token -q worker")+" 10.99.0.11:2377")
		return n1
	}},
}

// currentLab is the lab that was started last.
var currentLab *lab

// useLab returns the lab that other tests are using, or starts one. It is removed when the last of
// its tests ends. Parallel tests must call useLab before t.Parallel.
func useLab(t *testing.T) *lab {
	t.Helper()
	if currentLab != nil && currentLab.users.Load() > 0 {
		currentLab.retain(t)
		return currentLab
	}
	currentLab = newLab(t)
	return currentLab
}

// retain keeps the lab until the test ends.
func (l *lab) retain(t *testing.T) {
	l.users.Add(1)
	t.Cleanup(func() {
		if l.users.Add(-1) > 0 {
			return
		}
		defer os.RemoveAll(l.dir)
		if l.started {
			l.run(t, "down")
		}
	})
}

// newLab starts the machines.
func newLab(t *testing.T) *lab {
	t.Helper()
	dir, err := os.MkdirTemp("", "cl")
	if err != nil {
		t.Fatal(err)
	}
	l := &lab{dir: dir, bin: filepath.Join(dir, "bin"), skep: os.Getenv("SKEP_BIN")}
	l.args = []string{"lab", "--dir", filepath.Join(dir, "lab"), "--name", "c" + strings.ToLower(rand.Text()[:7])}
	l.retain(t)
	if l.skep == "" {
		l.skep = filepath.Join(l.bin, "skep")
		l.ok(t, "", `go -C ../.. build -o "$BIN/skep" ./cmd/skep`)
	}
	if out, err := exec.Command(l.skep, "lab", "check").CombinedOutput(); err != nil {
		if os.Getenv("SKEP_TEST_STRICT") == "1" {
			t.Fatalf("no real engines here: %s", out)
		}
		t.Skipf("no real engines here: %s", out)
	}
	l.started = true
	l.run(t, "up", "-n", "2")
	l.ok(t, l.engine("n1"), `mkdir -p "$T/root/bin" && CGO_ENABLED=0 go -C ../.. build -trimpath -ldflags="-s -w" -o "$T/root/bin/tiny" ./test/virtualengine/testdata/tiny &&
		tar -C "$T/root" -c . | docker import - "$IMAGE" && docker save -o "$T/image.tar" "$IMAGE"`)
	l.ok(t, l.engine("n2"), `docker load -i "$T/image.tar"`)
	return l
}

// engine returns the address of a machine's own engine.
func (l *lab) engine(machine string) string {
	return "unix://" + filepath.Join(l.dir, "lab", machine, "docker.sock")
}

// run runs a `skep lab` command.
func (l *lab) run(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(l.skep, append(l.args, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("skep lab %q: %v\n%s", args, err, out)
	}
}

// ok runs a command that prepares the test, and returns its output.
func (l *lab) ok(t *testing.T, host, line string) string {
	t.Helper()
	var errs bytes.Buffer
	cmd := l.sh(host, line)
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", line, err, out, &errs)
	}
	return strings.TrimSpace(string(out))
}

// start starts skep in a machine or on the LAN, and waits until it answers. It
// ends with the test.
func (l *lab) start(t *testing.T, machine, name string, args ...string) (host string) {
	t.Helper()
	host = l.socket(name)
	l.spawn(t, machine, name, slices.Concat([]string{l.skep}, args, []string{"--host", host, "--log-level", "debug"})...)
	l.ok(t, host, "until docker version >/dev/null 2>&1; do sleep 0.2; done")
	return host
}

// socket returns the address of the skep with this name.
func (l *lab) socket(name string) string { return "unix://" + filepath.Join(l.dir, name+".sock") }

// process is a program that runs in a machine or on the LAN.
type process struct {
	name string
	cmd  *exec.Cmd
}

// spawn starts a program in a machine or on the LAN, with its output in $T/NAME.log. It ends with
// the test.
func (l *lab) spawn(t *testing.T, machine, name string, command ...string) *process {
	t.Helper()
	log, err := os.Create(filepath.Join(l.dir, name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(l.skep, slices.Concat(l.args, []string{"exec", machine, "--"}, command)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1") // like the lab's engines
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{name: name, cmd: cmd}
	t.Cleanup(func() {
		if err := p.end(syscall.SIGTERM); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
	return p
}

// signal sends a signal to a process on the LAN.
func (p *process) signal(t *testing.T, signal syscall.Signal) {
	t.Helper()
	if err := p.cmd.Process.Signal(signal); err != nil {
		t.Errorf("%s: %v", p.name, err)
	}
}

// end sends a signal and waits for the exit, unless that has been done before.
func (p *process) end(signal syscall.Signal) error {
	if p.cmd.ProcessState != nil {
		return nil
	}
	_ = p.cmd.Process.Signal(signal) // Wait reports an earlier exit
	return p.cmd.Wait()
}

// conda is the directory in which `scripts/setup.sh conda` installs programs.
var conda = cmp.Or(os.Getenv("SKEP_CONDA"), "/var/cache/skep/conda")

// needsConda skips the test unless each pattern matches a file in conda.
func needsConda(t *testing.T, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if found, err := filepath.Glob(filepath.Join(conda, pattern)); err != nil || len(found) == 0 {
			t.Skipf("%s has no %s: install micromamba, and run scripts/setup.sh conda", conda, pattern)
		}
	}
}
