//go:build linux

package virtualengine

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

var fullID = regexp.MustCompile(`^[0-9a-f]{64}$`)

func TestRun_inTheForeground(t *testing.T) {
	u := newUser(t)
	u.sub("prints the program's output, with separate streams", func(u *user) {
		u.docker("run", "--rm", tiny, "tiny", "echo", "hello").ok().wantNoStderr().wantStdout("hello\n")
		r := u.docker("run", "--rm", tiny, "tiny", "err", "alas").ok().wantStdout("")
		equal(u.t, "standard error", r.stderr, "alas\n")
	})
	u.sub("forwards a lot of output completely and in order", func(u *user) {
		var out, err strings.Builder
		for i := 1; i <= 20000; i++ {
			if i%10 == 0 {
				fmt.Fprintf(&err, "error %d\n", i)
			} else {
				fmt.Fprintf(&out, "line %d\n", i)
			}
		}
		r := u.docker("run", "--rm", tiny, "tiny", "spam", "20000").ok()
		if r.stdout != out.String() || r.stderr != err.String() {
			u.t.Errorf("the output is not what the program wrote\n%s", r)
		}
	})
	u.sub("takes standard input to its end", func(u *user) {
		u.withInput("one\ntwo\n").docker("run", "--rm", "-i", tiny, "tiny", "cat").ok().wantStdout("one\ntwo\n")
		u.withInput("").docker("run", "--rm", "-i", tiny, "tiny", "cat").ok().wantStdout("")
		much := strings.Repeat("0123456789abcde\n", 1<<16)
		u.withInput(much).docker("run", "--rm", "-i", tiny, "tiny", "sum").ok().
			wantStdout(fmt.Sprintf("%d %x\n", len(much), sha256.Sum256([]byte(much))))
	})
	u.sub("reads no standard input without -i", func(u *user) {
		u.withInput("ignored").docker("run", "--rm", tiny, "tiny", "cat").ok().wantStdout("")
	})
	u.sub("exits with the program's status", func(u *user) {
		for _, code := range []int{1, 255} {
			u.docker("run", "--rm", tiny, "tiny", "exit", fmt.Sprint(code)).wantStatus(code)
		}
	})
	u.sub("exits with 125 when the engine returns an error", func(u *user) {
		u.docker("run", "--rm", "--memory", "1k", tiny).wantStatus(125).wantStderr("Minimum memory limit allowed is 6MB")
		u.docker("run", "--rm", "--name", "no/good", tiny).wantStatus(125).wantStderr("Invalid container name (no/good)")
	})
	u.sub("exits with 126 for a program that cannot be run, and 127 for a missing one", func(u *user) {
		u.docker("run", "--rm", tiny, "/plain.txt").wantStatus(126).wantStderr("permission denied")
		u.docker("run", "--rm", tiny, "nothing").wantStatus(127).wantStderr("executable file not found in $PATH")
		u.docker("run", "--rm", "--entrypoint", "/no/thing", tiny).wantStatus(127).wantStderr("no such file or directory")
	})
	u.sub("exits with 137 when the container is killed", func(u *user) {
		b := u.start("run", "--rm", "--name", "victim", tiny, "tiny", "stay")
		b.expect("staying")
		u.docker("kill", "victim").ok().wantStdout("victim\n")
		b.wait().wantStatus(137)
	})
	u.sub("forwards signals to the program", func(u *user) {
		b := u.start("run", "--rm", tiny, "tiny", "signals")
		b.expect("ready")
		b.signal(syscall.SIGHUP)
		b.expect("got SIGHUP")
		b.signal(syscall.SIGTERM)
		b.wait().wantStatus(143).wantOutput("got SIGTERM")
	})
	u.sub("removes the container with --rm", func(u *user) {
		u.eventually(detectionTimeout, func() error {
			if left := u.names("-a"); len(left) != 0 {
				return fmt.Errorf("still there: %q", left)
			}
			return nil
		})
	})
	u.sub("is no longer listed when run --rm returns", func(u *user) {
		for range 3 {
			u.docker("run", "--rm", "--name", "short", tiny, "tiny", "echo").ok()
		}
	})
}

func TestRun_inATerminal(t *testing.T) {
	u := newUser(t)
	u.sub("gives the program a terminal of the user's size, and forwards changes of the size", func(u *user) {
		b := u.terminal("run", "-it", "--rm", "--name", "sized", tiny, "tiny", "tty", "30x100")
		u.eventually(commandTimeout, func() error {
			if names := u.names(); len(names) != 1 {
				return fmt.Errorf("docker ps shows %q", names)
			}
			return nil
		})
		b.resize(30, 100)
		b.wait().ok().wantOutput("terminal 30x100")
	})
	u.sub("is interactive", func(u *user) {
		b := u.terminal("run", "-it", "--rm", tiny, "tiny", "shell")
		b.expect("> ")
		b.send("hello\n")
		b.expect("you said hello")
		b.send("exit 3\n")
		b.wait().wantStatus(3)
	})
	u.sub("ends at control-D, and control-C reaches the program", func(u *user) {
		b := u.terminal("run", "-it", "--rm", tiny, "tiny", "shell")
		b.expect("> ")
		b.send("\x04")
		b.wait().ok().wantOutput("end of input")
		b = u.terminal("run", "-it", "--rm", tiny, "tiny", "signals")
		b.expect("ready")
		b.send("\x03")
		b.expect("got SIGINT")
		b.send("\x1c")
		b.expect("got SIGQUIT")
	})
	u.sub("keeps running after control-P control-Q", func(u *user) {
		b := u.terminal("run", "-it", "--name", "left", tiny, "tiny", "shell")
		b.expect("> ")
		b.send("\x10\x11")
		b.wait().ok()
		equal(u.t, "status", u.inspect("{{.State.Status}}", "left"), "running")
	})
	u.sub("has both streams merged in a terminal without -i", func(u *user) {
		u.docker("run", "-t", "--rm", tiny, "tiny", "err", "alas").ok().wantStdout("alas\r\n")
	})
}

func TestRun_inTheBackground(t *testing.T) {
	u := newUser(t)
	id := u.run("--name", "bg", tiny, "tiny", "sleep")
	if !fullID.MatchString(id) {
		t.Errorf("docker run -d prints %q, want an ID", id)
	}
	u.sub("is listed by docker ps at once, with its node", func(u *user) {
		node := u.nodeOf("bg")
		sameList(u.t, "docker ps", u.names(), []string{"bg"})
		sameList(u.t, "docker ps --no-trunc", u.names("--no-trunc"), []string{"bg," + node + "/bg"})
		row := u.output("ps", "--no-trunc", "--format", "{{.ID}}|{{.Image}}|{{.Command}}|{{.State}}|{{.Ports}}")
		equal(u.t, "docker ps", row, id+`|`+tiny+`|"tiny sleep"|running|`)
	})
	u.sub("cannot use a name twice", func(u *user) {
		u.docker("run", "-d", "--name", "bg", tiny).wantStatus(125).
			wantStderr(`Conflict. The container name "/bg" is already in use by container "`+id+`" on node `, "You have to remove (or rename) that container")
		u.docker("create", "--name", "bg", tiny).wantStatus(1).wantStderr("Conflict.")
	})
	u.sub("writes its ID to --cidfile", func(u *user) {
		path := filepath.Join(u.t.TempDir(), "cid")
		id := u.run("--cidfile", path, tiny, "tiny", "sleep")
		written, err := os.ReadFile(path)
		if err != nil || string(written) != id {
			u.t.Errorf("the file holds %q (%v), want %q", written, err, id)
		}
	})
	u.sub("is removed with --rm when it ends", func(u *user) {
		u.run("--rm", "--name", "brief", tiny, "tiny", "sleep")
		u.docker("stop", "brief").ok()
		u.eventually(detectionTimeout, func() error {
			if r := u.docker("inspect", "brief"); r.code == 0 {
				return fmt.Errorf("it is still there")
			}
			return nil
		})
	})
	u.sub("gets an unused name by default", func(u *user) {
		names := map[string]bool{}
		for range 5 {
			names[u.inspect("{{.Name}}", u.output("create", tiny))] = true
		}
		equal(u.t, "number of names", len(names), 5)
	})
}

func TestJourney_runWithOptions(t *testing.T) {
	u := newUser(t)
	for _, tc := range []struct {
		sentence string
		args     []string
		want     string
	}{
		{"environment, in addition to the image's", []string{"-e", "A=1", "-e", "B=x y", tiny, "tiny", "env"}, "A=1\n|B=x y\n|FROM_IMAGE=yes"},
		{"user, directory and host name", []string{"-u", "7:8", "-w", "/some/where", "--hostname", "me", tiny, "tiny", "id"}, "uid=7 gid=8 pid=1|host=me dir=/some/where"},
		{"init as process 1", []string{"--init", tiny, "tiny", "id"}, "pid="},
		{"file system in memory", []string{"--read-only", "--tmpfs", "/tmp", tiny, "tiny", "touch", "/tmp/x"}, ""},
		{"extra host, name server and sysctl", []string{"--add-host", "friend:10.1.2.3", "--dns", "10.1.2.4", "--sysctl", "net.ipv4.ip_default_ttl=77",
			tiny, "tiny", "cat", "/etc/hosts", "/etc/resolv.conf", "/proc/sys/net/ipv4/ip_default_ttl"}, "10.1.2.3\tfriend|nameserver 10.1.2.4|\n77\n"},
		{"limits and entrypoint", []string{"--memory", "64m", "--cpus", "0.5", "--pids-limit", "50", "--entrypoint", "tiny", tiny, "echo", "entered"}, "entered\n"},
		{"process namespace of the host", []string{"--pid", "host", tiny, "tiny", "echo", "hosted"}, "hosted\n"},
	} {
		u.sub(tc.sentence, func(u *user) {
			u.docker(append([]string{"run", "--rm"}, tc.args...)...).ok().wantOutput(strings.Split(tc.want, "|")...)
		})
	}
	u.sub("--read-only prevents writes", func(u *user) {
		u.docker("run", "--rm", "--read-only", tiny, "tiny", "touch", "/x").wantStatus(1).wantStderr("read-only file system")
	})
	u.sub("a program that exceeds the memory limit is killed", func(u *user) {
		u.docker("run", "--name", "fat", "--memory", "20m", "--memory-swap", "20m", tiny, "tiny", "hog", "60").wantStatus(137)
		// An engine can learn of the exit before it learns of the cause, and then sets the flag late or never.
		engine := u.onEngine(u.inspect("{{.Node.Name}}", "fat"))
		u.eventually(commandTimeout, func() error {
			got, want := u.inspect("{{.State.OOMKilled}}", "fat"), engine.inspect("{{.State.OOMKilled}}", "fat")
			if got != want {
				return fmt.Errorf("OOMKilled is %s, but %s on the engine", got, want)
			}
			return nil
		})
	})
	u.sub("labels and configuration are kept as given", func(u *user) {
		u.run("--name", "kept", "-l", "a=b", "-l", "empty=", "--stop-signal", "SIGUSR1", "--stop-timeout", "7", "--cap-drop", "NET_RAW",
			"--cap-add", "NET_ADMIN", "--shm-size", "9m", "--log-opt", "max-file=3", tiny, "tiny", "sleep")
		equal(u.t, "inspect", u.inspect(`{{.Config.Labels.a}} {{.Config.Labels.empty}} {{.Config.StopSignal}} {{.Config.StopTimeout}} {{.HostConfig.CapDrop}} {{.HostConfig.CapAdd}} {{.HostConfig.ShmSize}} {{index .HostConfig.LogConfig.Config "max-file"}}`, "kept"),
			"b  SIGUSR1 7 [CAP_NET_RAW] [CAP_NET_ADMIN] 9437184 3")
	})
	u.sub("docker ps shows the result of a health check", func(u *user) {
		// The image has no shell, so the CLI's health checks always fail.
		u.run("--name", "unwell", "--health-cmd", "ignored", "--health-interval", "100ms", "--health-retries", "1", tiny, "tiny", "sleep")
		u.eventually(commandTimeout, func() error {
			if r := u.docker("ps", "--filter", "health=unhealthy").ok(); !strings.Contains(r.stdout, "(unhealthy)") {
				return errors.New(r.String())
			}
			return nil
		})
	})
}

func TestJourney_runWithPorts(t *testing.T) {
	u := newUser(t)
	u.run("--name", "web", "-p", "8080:80", "-p", "127.0.0.1:8081:81", "-p", "82", "-p", "5353:53/udp", tiny, "tiny", "serve")
	addr := u.inspect("{{.Node.IP}}", "web")
	u.sub("docker port gives the address where it can be reached", func(u *user) {
		u.docker("port", "web", "80").ok().wantStdout(addr + ":8080\n")
		u.docker("port", "web", "80/tcp").ok().wantStdout(addr + ":8080\n")
		u.docker("port", "web", "81").ok().wantStdout("127.0.0.1:8081\n")
		u.docker("port", "web", "53/udp").ok().wantStdout(addr + ":5353\n")
		u.docker("port", "web").ok().wantOutput("80/tcp -> "+addr+":8080", "82/tcp -> "+addr+":")
		u.docker("port", "web", "99").wantStatus(1)
	})
	u.sub("the address that docker port gives answers", func(u *user) {
		out, err := u.testEnv.lab.Command(u.t.Context(), "hub", u.testEnv.Tiny, "get", "http://"+u.output("port", "web", "80")).CombinedOutput()
		equal(u.t, "answer", string(out), "hello from "+u.inspect("{{.Config.Hostname}}", "web")+"\n")
		if err != nil {
			u.t.Error(err)
		}
	})
	u.sub("docker ps shows each port once", func(u *user) {
		ports := u.output("ps", "--format", "{{.Ports}}")
		for _, want := range []string{addr + ":8080->80/tcp", "127.0.0.1:8081->81/tcp", addr + ":5353->53/udp"} {
			if strings.Count(ports, want) != 1 {
				u.t.Errorf("docker ps shows %q, want %s once", ports, want)
			}
		}
	})
	u.sub("filters by port", func(u *user) {
		for filter, n := range map[string]int{"publish=8080": 1, "publish=8080/udp": 0, "publish=5353/udp": 1, "publish=8000-9000": 1, "publish=80": 0, "expose=80": 1, "expose=99": 0} {
			equal(u.t, filter, len(u.names("--filter", filter)), n)
		}
	})
}

// Engines implement the restart policies; skep must notice the restarts.
func TestRun_restartPolicy(t *testing.T) {
	u := newUser(t)
	u.sub("on-failure:N gives up after N restarts", func(u *user) {
		u.run("--name", "flaky", "--restart", "on-failure:2", tiny, "tiny", "exit", "3")
		u.eventually(commandTimeout, func() error {
			if s := u.inspect("{{.State.Status}} {{.RestartCount}} {{.State.ExitCode}}", "flaky"); s != "exited 2 3" {
				return fmt.Errorf("inspect says %s", s)
			}
			if s := u.output("ps", "-a", "--filter", "name=flaky", "--format", "{{.Status}}"); !strings.HasPrefix(s, "Exited (3) ") {
				return fmt.Errorf("docker ps says %s", s)
			}
			return nil
		})
	})
	u.sub("always restarts it until it is stopped", func(u *user) {
		u.run("--name", "eternal", "--restart", "always", tiny, "tiny", "exit", "0", "200ms")
		u.eventually(commandTimeout, func() error {
			if s := u.inspect("{{.RestartCount}}", "eternal"); s == "0" || s == "1" {
				return fmt.Errorf("it was restarted %s times", s)
			}
			return nil
		})
		u.docker("stop", "-t", "1", "eternal").ok()
		sameList(u.t, "docker ps", u.names("--filter", "name=eternal"), nil)
	})
}
