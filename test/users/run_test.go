//go:build linux

package users_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/test/users/usertest"
)

// runImage has the command that its service runs.
const runImage = "server:1"

// TestRun uses skep run as a deployer at n1. The service and its data are on n2.
func TestRun(t *testing.T) {
	s := newSwarm(t)
	s.docker(t, s.n1, "create", "--name", "base", image, "/bin/tiny")
	s.docker(t, s.n1, "commit", "-c", `ENTRYPOINT ["/bin/tiny"]`, "-c", `CMD ["serve"]`, "base", runImage)
	secret := filepath.Join(s.Dir, "secret")
	must(t, os.WriteFile(secret, []byte("hush\n"), 0o600))
	s.docker(t, s.n1, "secret", "create", inShop, "shop_key", secret)
	s.docker(t, s.n1, "network", "create", "-d", "overlay", inShop, "shop_net")
	s.docker(t, s.n1, "service", "create", "-q", "--name", "shop_db", inShop, "--update-monitor", "1ms",
		"--constraint", "node.hostname==n2", "--network", "name=shop_net,alias=db", "--secret", "shop_key", "-e", "COLOR=red",
		"--mount", "src=shop_data{{.Task.Slot}},dst=/data", "--label", "skep.drain=0", runImage)
	s.docker(t, s.n1, "service", "update", "-d", "--constraint-rm", "node.hostname==n2", "shop_db")
	r := runner{s, s.n1.admin.Add(t, "ci", "--role", "deployer", "--stack", "shop")}

	t.Run("it has what the service has", r.testLikeService)
	t.Run("pipes carry every byte", r.testPipes)
	t.Run("output that the engine discards is no success", r.testStalledReader)
	t.Run("exit codes are those of docker run", r.testExitCodes)
	t.Run("a terminal has its size", r.testTerminal)
	t.Run("other roles are refused", r.testRoles)
	t.Run("it gets no clients, and ends with its own", r.testClientEnds)
	t.Run("the own command never shares data", r.testOwnCommand)
	t.Run("a drain stops it and moves nothing for it", r.testDrain)
	t.Run("a restart of skep is no success", r.testRestarts)
}

type runner struct {
	*swarm
	user *usertest.User
}

// process is a skep run.
type process struct {
	*exec.Cmd
	stdout, stderr bytes.Buffer
}

func (r runner) command(t *testing.T, args ...string) *process {
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	t.Cleanup(cancel)
	p := &process{Cmd: r.user.Command(ctx, r.Exe, append([]string{"run", "--stack", "shop"}, args...)...)}
	p.Stdout, p.Stderr = &p.stdout, &p.stderr
	return p
}

// expect waits for the end, and checks the exit code and a part of the output.
func (p *process) expect(t *testing.T, code int, text string) {
	t.Helper()
	if p.Process == nil {
		must(t, p.Start())
	}
	_ = p.Wait() // the code is checked
	if got := p.ProcessState.ExitCode(); got != code || !strings.Contains(p.stdout.String()+p.stderr.String(), text) {
		t.Fatalf("%v: exit code %d, want %d and %q:\n%.500s%.500s", p.Args, got, code, text, &p.stdout, &p.stderr)
	}
}

// begin starts a command, and waits for its first line. The rest of its output is dropped.
func (r runner) begin(t *testing.T, args ...string) *process {
	t.Helper()
	p := r.command(t, args...)
	out, in := io.Pipe()
	p.Stdout = in
	t.Cleanup(func() { must(t, in.Close()) })
	must(t, p.Start())
	began := make(chan bool, 1)
	go func() {
		began <- bufio.NewScanner(out).Scan()
		_, _ = io.Copy(io.Discard, out)
	}()
	eventually(t, func() error {
		if len(began) == 0 {
			return fmt.Errorf("%v prints nothing", args)
		}
		return nil
	})
	return p
}

func (r runner) awaitGone(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		jobs, jobsErr := r.CLI.Output(r.n1.admin.Host, r.Dir, "service", "ls", "-q", "-f", "label=skep.one-off")
		containers, err := r.CLI.Output(r.n2.admin.Host, r.Dir, "ps", "-aq", "-f", "name=-run-")
		if jobs+containers != "" || jobsErr != nil || err != nil {
			return fmt.Errorf("left: %q, %q; %v, %v", jobs, containers, jobsErr, err)
		}
		return nil
	})
}

func (r runner) testLikeService(t *testing.T) {
	r.command(t, "db", "env").expect(t, 0, "COLOR=red\n")
	r.command(t, "-e", "COLOR={{blue}}", "db", "env").expect(t, 0, "COLOR={{blue}}\n")
	r.command(t, "db", "cat", "/run/secrets/shop_key").expect(t, 0, "hush")
	r.command(t, "db", "get", "http://db").expect(t, 0, "hello from")
	r.command(t, "-u", "7", "-w", "/data", "--entrypoint", "/bin/tiny id", "db").expect(t, 0, "uid=7 ")
	r.command(t, "--entrypoint", "", "db", "/bin/tiny", "echo", "-T", "--help").expect(t, 0, "-T --help\n")
	r.command(t, "db", "write", "/data/row", "migrated").expect(t, 0, "")
	if got := r.docker(t, r.n1, "exec", "shop_db.1", "/bin/tiny", "cat", "/data/row"); got != "migrated" {
		t.Errorf("the replica reads %q", got)
	}
	r.awaitGone(t)
	log, err := os.ReadFile(filepath.Join(r.n1.StateDir, "audit.log"))
	must(t, err)
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, "/services/shop_db/run") && strings.Contains(line, `"ok"`) && strings.Contains(line, "ci") {
			return
		}
	}
	t.Errorf("the audit log has no run:\n%s", log)
}

func (r runner) testPipes(t *testing.T) {
	data := make([]byte, 20<<20)
	_, _ = rand.Read(data) // never fails
	p := r.command(t, "db", "cat")
	p.Stdin = bytes.NewReader(data)
	p.expect(t, 0, "")
	if !bytes.Equal(p.stdout.Bytes(), data) {
		t.Errorf("got %d bytes that differ from the %d of the input", p.stdout.Len(), len(data))
	}
	p = r.command(t, "db", "err", "aside")
	p.Stdin = bytes.NewReader(data) // it is never read
	p.expect(t, 0, "")
	if p.stdout.Len() > 0 || !strings.HasSuffix(p.stderr.String(), "aside\n") {
		t.Errorf("stdout %q, stderr %q", &p.stdout, &p.stderr)
	}
}

func (r runner) testStalledReader(t *testing.T) {
	p := r.command(t, "db", "flood", "4s")
	p.Stdout = nil
	out, err := p.StdoutPipe()
	must(t, err)
	must(t, p.Start())
	_, err = out.Read(make([]byte, 1))
	must(t, err)
	time.Sleep(8 * time.Second) // the engine does not show the exit while its reader stalls
	_, err = io.Copy(io.Discard, out)
	must(t, err)
	p.expect(t, 125, "may have discarded")
}

func (r runner) testExitCodes(t *testing.T) {
	r.command(t, "db", "exit", "7").expect(t, 7, "")
	r.command(t, "--entrypoint", "/missing", "db").expect(t, 127, "no such file")
	r.command(t, "--entrypoint", "/run/secrets/shop_key", "db").expect(t, 126, "permission denied")
	r.command(t, "nothing", "env").expect(t, 125, "there is no service nothing")
}

func (r runner) testTerminal(t *testing.T) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	must(t, err)
	defer master.Close()
	must(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	must(t, err)
	must(t, unix.IoctlSetWinsize(int(master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 33, Col: 111}))
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(t, err)
	for _, args := range [][]string{{"db", "tty", "33x111"}, {"-T", "db", "tty"}} {
		p := r.command(t, args...)
		p.Stdin, p.Stdout = terminal, terminal
		p.expect(t, 0, "")
	}
	must(t, terminal.Close())
	shown, _ := io.ReadAll(master) // it ends with EIO
	if !strings.Contains(string(shown), "33x111") || !strings.HasSuffix(string(shown), "no terminal\r\n") {
		t.Errorf("the terminal shows %q", shown)
	}
}

func (r runner) testRoles(t *testing.T) {
	viewer := runner{r.swarm, r.n1.admin.Add(t, "viewer", "--role", "viewer", "--stack", "shop")}
	viewer.command(t, "db", "env").expect(t, 125, "needs the role deployer")
	r.docker(t, r.n1, "service", "create", "-d", "--name", "shop_agent", inShop, "--replicas", "0",
		"--mount", "type=bind,src=/etc,dst=/host,ro", runImage)
	r.command(t, "agent", "env").expect(t, 125, "only an admin")
	r.docker(t, r.n1, "service", "rm", "shop_agent")
}

func (r runner) testClientEnds(t *testing.T) {
	p := r.begin(t, "db", "serve", ":80")
	replica := r.docker(t, r.n1, "inspect", "-f", "{{.Config.Hostname}}", "shop_db.1")
	answers := r.docker(t, r.n1, "exec", "shop_db.1", "/bin/tiny", "get", "http://db", "http://db", "http://shop_db", "http://db")
	if strings.Count(answers, replica) != 4 {
		t.Errorf("not all answers are from %s:\n%s", replica, answers)
	}
	if listed := r.docker(t, r.n1, "stack", "services", "--format", "{{.Name}}", "shop"); listed != "shop_db" {
		t.Errorf("the stack has the services %q", listed)
	}
	must(t, p.Process.Kill())
	p.expect(t, -1, "")
	r.awaitGone(t)

	p = r.begin(t, "db", "tick")
	must(t, p.Process.Signal(syscall.SIGINT))
	p.expect(t, 130, "")
	r.awaitGone(t)
}

func (r runner) testOwnCommand(t *testing.T) {
	const refusal = "docker service scale shop_db=0"
	r.command(t, "db").expect(t, 125, refusal)
	r.command(t, "db", "serve").expect(t, 125, refusal) // the image's
	r.command(t, "db", "serve", "--single").expect(t, 125, refusal)

	r.docker(t, r.n1, "service", "scale", "-d", "shop_db=0")
	r.awaitReplica(t, "")
	p := r.begin(t, "db")
	r.command(t, "db").expect(t, 125, refusal)
	r.docker(t, r.n1, "service", "scale", "-d", "shop_db=1")
	r.awaitReplica(t, "a command of skep run, has ended")
	must(t, p.Process.Signal(syscall.SIGTERM))
	p.expect(t, 130, "")
	r.awaitReplica(t, "n2 Running")
}

// awaitReplica waits until the list of the service's tasks has a text, or is empty for "".
func (r runner) awaitReplica(t *testing.T, text string) {
	t.Helper()
	eventually(t, func() error {
		got := r.docker(t, r.n1, "service", "ps", "--no-trunc", "--format", "{{.Node}} {{.CurrentState}} {{.Error}}", "shop_db")
		if !strings.Contains(got, text) || text == "" && got != "" {
			return fmt.Errorf("the tasks: %s", got)
		}
		return nil
	})
}

func (r runner) testDrain(t *testing.T) {
	r.docker(t, r.n1, "service", "scale", "-d", "shop_db=0")
	r.awaitReplica(t, "")
	p := r.begin(t, "db", "tick") // it exits with 0 when it is stopped
	r.docker(t, r.n1, "node", "update", "--availability", "drain", "n2")
	p.expect(t, 125, "node n2 is drained")

	p = r.command(t, "db", "cat", "/data/row")
	p.Stderr = nil
	reasons, err := p.StderrPipe()
	must(t, err)
	must(t, p.Start())
	for lines := bufio.NewScanner(reasons); !strings.Contains(lines.Text(), "on n2, which is drained"); {
		if !lines.Scan() {
			t.Fatal("the command has not said why it waits")
		}
	}
	r.docker(t, r.n1, "node", "update", "--availability", "active", "n2")
	p.expect(t, 0, "migrated")
}

func (r runner) testRestarts(t *testing.T) {
	p := r.begin(t, "db", "tick")
	r.n2.Daemon.Stop(t)
	p.expect(t, 125, "was lost")
	must(t, r.n2.Start(t.Context()))
	r.awaitGone(t)

	p = r.begin(t, "db", "tick")
	r.n1.Daemon.Signal(t, syscall.SIGKILL)
	<-r.n1.Daemon.Done()
	p.expect(t, 125, "on n2: the connection to the command was lost")
	must(t, r.n1.Start(t.Context()))
	r.awaitGone(t)
}
