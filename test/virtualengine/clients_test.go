//go:build linux

package virtualengine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// TestClients repeats the core of the other tests, which use the first CLI, with
// every other CLI on this machine. It is part of `make test-long`.
func TestClients(t *testing.T) {
	longtest.Only(t)
	u := newUser(t)
	if len(u.testEnv.clis) == 1 {
		t.Skipf("there is no other docker CLI than %s %s", u.cli.Path, u.cli.Version)
	}
	for _, c := range u.testEnv.clis[1:] {
		u.sub(fmt.Sprintf("docker %s at %s", c.Version, c.Path), func(u *user) {
			u.cleanUp()
			testCore(u.withCLI(c))
		})
	}
}

func testCore(u *user) {
	u.sub("version and info", func(u *user) {
		u.docker("version").ok().wantOutput("Server: skep", "API version:")
		r := u.docker("info").ok().wantOutput("Server Version: skep/", "Nodes: 3", " n2: 10.99.0.12:2375")
		equal(u.t, "healthy engines", strings.Count(r.stdout, "└ Status: Healthy"), 3)
	})
	u.sub("run, and its statuses", func(u *user) {
		u.docker("run", "--rm", tiny, "tiny", "echo", "hello").ok().wantStdout("hello\n")
		u.withInput("typed").docker("run", "-i", "--rm", tiny, "tiny", "cat").ok().wantStdout("typed")
		u.docker("run", "--rm", tiny, "tiny", "exit", "42").wantStatus(42)
		u.docker("run", "--rm", "--memory", "1k", tiny).wantStatus(125).wantStderr("Minimum memory limit")
		u.docker("run", "--rm", tiny, "/plain.txt").wantStatus(126)
		u.docker("run", "--rm", tiny, "nothing").wantStatus(127)
		u.docker("run", "-d", "-e", "constraint:rack==z", tiny).wantStatus(125).wantStderr(noNodeError)
		b := u.terminal("run", "-it", "--rm", tiny, "tiny", "shell")
		b.expect("> ")
		b.send("hello\nexit 3\n")
		b.wait().wantStatus(3).wantOutput("you said hello")
	})
	u.sub("the life of a container", func(u *user) {
		id := u.run("--name", "life", "-p", "8080:80", "-e", "constraint:node==n2", tiny, "tiny", "serve")
		sameList(u.t, "docker ps", u.names(), []string{"life"})
		u.docker("port", "life", "80").ok().wantStdout("10.99.0.12:8080\n")
		for _, ref := range []string{id, id[:6], "life", "n2/life"} {
			equal(u.t, "ID", u.inspect("{{.Id}}", ref), id)
		}
		u.docker("inspect", "nobody").wantStatus(1).wantStderr("No such object: nobody")
		u.docker("exec", "life", "tiny", "echo", "inside").ok().wantStdout("inside\n")
		b := u.terminal("exec", "-it", "life", "tiny", "shell")
		b.expect("> ")
		b.send("exit 4\n")
		b.wait().wantStatus(4)
		u.docker("logs", "life").ok().wantStdout("serving on :80\n")
		u.docker("top", "life").ok().wantOutput("tiny serve")
		u.docker("stats", "--no-stream", "--format", "{{.Name}}", "life").ok().wantOutput("life")
		u.docker("cp", "life:/plain.txt", "-").ok().wantOutput("no program")
		u.docker("diff", "life").ok()
		for _, step := range []string{"pause", "unpause", "restart", "stop", "start", "kill"} {
			u.docker(step, "life").ok().wantStdout("life\n")
		}
		u.docker("wait", "life").ok().wantStdout("137\n")
		u.docker("rename", "life", "after").ok()
		u.docker("commit", "after", "snapshot:1").ok()
		u.docker("rm", "after").ok().wantStdout("after\n")
	})
	u.sub("attach", func(u *user) {
		u.run("-i", "--name", "talker", tiny, "tiny", "shell")
		b := u.start("attach", "talker")
		b.send("one\n")
		b.expect("you said one")
		b.send("exit 6\n")
		b.wait().wantStatus(6)
	})
	u.sub("images", func(u *user) {
		u.docker("build", "-t", "built:1", u.buildContext("FROM tiny:1\nCMD [\"tiny\",\"echo\",\"built\"]\n")).ok()
		u.docker("run", "--rm", "built:1").ok().wantStdout("built\n")
		saved := u.docker("save", "built:1").ok().stdout
		u.withInput(saved).docker("load").ok().wantOutput("Loaded image: built:1")
		sameList(u.t, "nodes", u.nodesWith("built:1"), []string{"n1", "n2", "n3"})
		u.docker("tag", "built:1", "other/name:2").ok()
		u.docker("images").ok().wantOutput("other/name", "snapshot")
		u.docker("history", "built:1").ok()
		u.docker("rmi", "built:1", "other/name:2").ok().wantOutput("Untagged: built:1")
		u.docker("pull", "10.99.0.1:5001/nothing:1").wantStatus(1)
	})
	u.sub("networks and volumes", func(u *user) {
		u.docker("network", "create", "n3/lan").ok()
		u.docker("network", "ls").ok().wantOutput(" lan ", " bridge ")
		equal(u.t, "node", u.nodeOf(u.run("--name", "netted", "--network", "lan", tiny)), "n3")
		u.docker("network", "inspect", "lan").ok().wantOutput("netted")
		u.docker("rm", "-f", "netted").ok()
		u.docker("network", "rm", "lan").ok()
		u.docker("volume", "create", "data").ok()
		u.docker("volume", "ls", "-q").ok().wantStdout("data\n")
		u.docker("run", "--rm", "-v", "data:/data", tiny, "tiny", "write", "/data/x", "y").ok()
		u.docker("volume", "rm", "data").ok()
	})
	u.sub("events, disk usage, prune", func(u *user) {
		began := now()
		u.docker("create", "--name", "eventful", tiny).ok()
		u.docker("events", "--since", began, "--until", now()).ok().wantOutput("container create", "node.name=")
		u.docker("system", "df").ok().wantOutput("Images", "Containers")
		u.docker("system", "prune", "-f").ok().wantOutput("Total reclaimed space")
		sameList(u.t, "docker ps", u.names("-a", "--filter", "name=eventful"), nil)
	})
	u.sub("what several engines do not support", func(u *user) {
		u.docker("service", "ls").wantStatus(1).wantStderr("This node is not a swarm manager")
		u.docker("plugin", "ls").wantStatus(1).wantStderr("plugins belong to one engine each")
	})
}
