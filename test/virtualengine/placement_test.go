//go:build linux

package virtualengine

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

const noNodeError = "Unable to find a node that satisfies the following conditions"

// create creates a container and returns its node.
func (u *user) create(args ...string) string {
	u.t.Helper()
	args = append([]string{"create", "--network", "none"}, args...)
	if !slices.Contains(args, tiny) {
		args = append(args, tiny)
	}
	return u.nodeOf(u.output(args...))
}

// engineMemory returns the bytes of memory that each engine has: those of this machine.
func (u *user) engineMemory() int64 {
	u.t.Helper()
	var info struct{ MemTotal int64 }
	if err := labtest.Get(u.onEngine("n1").host, "/info", &info); err != nil {
		u.t.Fatal(err)
	}
	return info.MemTotal
}

func TestPlacement_constraints(t *testing.T) {
	u := newUser(t)
	for _, tc := range []struct {
		expression string
		nodes      string // allowed nodes
	}{
		{"node==n2", "n2"},
		{"node!=n2", "n1 n3"},
		{"node==n*", "n1 n2 n3"},
		{"node==/^n[23]$/", "n2 n3"},
		{"node!=/^n[12]$/", "n3"},
		{"rack==b", "n2"},
		{"rack!=b", "n1 n3"},
		{"rack==/a|c/", "n1 n3"},
		{"disk==ssd", "n3"},
		{"disk!=ssd", "n1 n2"},
		{"zone==east*", "n1 n2 n3"},
		{"ostype==linux", "n1 n2 n3"},
		{"rack==~a", "n1"},
		{"rack==~z", "n1 n2 n3"},
		{"rack!=~a", "n2 n3"},
		{"lab.node==n2", "n2"},
	} {
		u.sub(tc.expression, func(u *user) {
			for range 4 { // existing containers make the scheduler prefer other nodes
				node := u.create("-e", "constraint:"+tc.expression)
				if !slices.Contains(strings.Fields(tc.nodes), node) {
					u.t.Errorf("chose %q, want one of %s", node, tc.nodes)
				}
			}
		})
	}
	u.sub("several constraints must all match", func(u *user) {
		equal(u.t, "node", u.create("-e", "constraint:rack!=a", "-e", "constraint:disk!=ssd"), "n2")
		equal(u.t, "node", u.create("-e", "constraint:rack!=a", "-e", "constraint:node==~n3"), "n3")
	})
	u.sub("the ID of an engine is its name, too", func(u *user) {
		equal(u.t, "node", u.create("-e", "constraint:node=="+u.onEngine("n2").output("info", "-f", "{{.ID}}")), "n2")
	})
	u.sub("as a label", func(u *user) {
		equal(u.t, "node", u.create("--label", `com.docker.swarm.constraints=["rack==c"]`), "n3")
	})
	u.sub("is removed from the container's environment and kept as a label", func(u *user) {
		id := u.output("create", "-e", "A=1", "-e", "constraint:rack==c", "-e", "affinity:image==tiny:1", "-e", "B=2", tiny)
		env := strings.Fields(strings.Trim(u.inspect("{{.Config.Env}}", id), "[]"))
		slices.Sort(env) // the CLI sends it in any order
		equal(u.t, "environment", strings.Join(env, " "), "A=1 B=2 FROM_IMAGE=yes PATH=/bin")
		equal(u.t, "label", u.inspect(`{{index .Config.Labels "com.docker.swarm.constraints"}}`, id), `["rack==c"]`)
		equal(u.t, "label", u.inspect(`{{index .Config.Labels "com.docker.swarm.affinities"}}`, id), `["image==tiny:1"]`)
	})
	u.sub("an unsatisfiable constraint is an error with the reason", func(u *user) {
		u.docker("run", "-d", "-e", "constraint:rack==z", tiny).wantStatus(125).
			wantStderr(noNodeError, "[rack==z]", `1 node: rack is "a", not z`)
		u.docker("run", "-d", "-e", "constraint:node==n9", "-e", "constraint:disk==ssd", tiny).wantStatus(125).
			wantStderr(noNodeError, "node==n9", "disk==ssd") // in any order: the docker CLI does not keep that of its -e options
	})
	u.sub("whitelist", func(u *user) {
		for range 4 {
			if node := u.create("-e", "whitelist:node==n1|n3"); node == "n2" {
				u.t.Error("chose n2")
			}
		}
		u.docker("create", "-e", "whitelist:node==n8|n9", tiny).wantStatus(1).wantStderr(noNodeError, "n8|n9")
	})
}

func TestPlacement_affinities(t *testing.T) {
	u := newUser(t)
	u.create("--name", "first", "-e", "constraint:node==n2", "-l", "app=shop")
	id := u.inspect("{{.Id}}", "first")
	for _, expression := range []string{
		"container==first", "container==n2/first", "container==" + id, "container==" + id[:12], "container==fir*", "container==/^f.rst$/", "app==shop", "app==/sho/",
	} {
		u.sub(expression, func(u *user) {
			equal(u.t, "node", u.create("-e", "affinity:"+expression), "n2")
		})
	}
	for _, expression := range []string{"container!=first", "app!=shop", "container!=~first"} {
		u.sub(expression, func(u *user) {
			if node := u.create("-e", "affinity:"+expression); node == "n2" {
				u.t.Error("chose n2")
			}
		})
	}
	u.sub("one on each node", func(u *user) {
		var nodes []string
		for range 3 {
			nodes = append(nodes, u.create("-l", "kind=single", "-e", "affinity:kind!=single"))
		}
		sameList(u.t, "nodes", sorted(nodes...), []string{"n1", "n2", "n3"})
		u.docker("create", "-l", "kind=single", "-e", "affinity:kind!=single", tiny).wantStatus(1).wantStderr(noNodeError, "[kind!=single (soft=false)]", "3 nodes: there is a container with kind single")
		u.docker("create", "-l", "kind=single", "-e", "affinity:kind!=~single", tiny).ok()
	})
	u.sub("image", func(u *user) {
		u.onEngine("n3").docker("tag", tiny, "only-on-n3:1").ok()
		u.eventually(eventTime, func() error {
			if r := u.docker("create", "-e", "affinity:image==only-on-n3:1", tiny); r.code != 0 {
				return fmt.Errorf("%s", r)
			}
			return nil
		})
		equal(u.t, "node", u.create("-e", "affinity:image==only-on-n3:1"), "n3")
		equal(u.t, "node", u.create("-e", "affinity:image==only-on-n3"), "n3")
		equal(u.t, "node of a container of this image", u.create("--pull", "never", "only-on-n3:1"), "n3")
		u.docker("create", "-e", "affinity:image==nowhere", tiny).wantStatus(1).wantStderr(noNodeError, "[image==nowhere (soft=false)]")
		u.docker("create", "-e", "affinity:image==~nowhere", tiny).ok()
	})
	u.sub("as a label", func(u *user) {
		equal(u.t, "node", u.create("--label", `com.docker.swarm.affinities=["container==first"]`), "n2")
	})
}

func TestPlacement_badExpressions(t *testing.T) {
	u := newUser(t)
	for _, expression := range []string{
		"constraint:node==/", "constraint:node==/(/", "constraint:node", "constraint:node=n1", "constraint:", "constraint:==x", "constraint:a b==c",
		"constraint:node==", "affinity:container==/[/", "affinity:image==", "affinity:", "whitelist:node", "whitelist:node==n1*", "whitelist:",
		"reschedule:whenever", "constraint:node==<script>", "constraint:node==~", "affinity:container=~x",
	} {
		u.sub(expression, func(u *user) {
			r := u.docker("run", "-d", "-e", expression, tiny)
			if r.code != 125 || !strings.HasPrefix(r.stderr, "docker: Error response from daemon: ") || len(strings.TrimSpace(r.stderr)) < 50 {
				u.t.Errorf("the error is not helpful:\n%s", r)
			}
		})
	}
	u.sub("two reschedule policies", func(u *user) {
		u.docker("create", "-e", "reschedule:off", "-e", "reschedule:on-node-failure", tiny).wantStatus(1).wantStderr("too many reschedule policies")
		u.docker("create", "-e", "reschedule:on-node-failure", tiny).ok()
	})
	u.sub("a label that is not a list is refused", func(u *user) {
		u.docker("create", "--label", "com.docker.swarm.constraints=rack==z", tiny).wantStatus(1).wantStderr("must be a JSON list")
	})
	u.sub("the manager continues to schedule", func(u *user) {
		for range 3 {
			u.docker("run", "--rm", "--network", "none", tiny, "tiny", "echo").ok()
		}
	})
	u.sub("the status is 400 for an invalid expression and 503 without a suitable node", func(u *user) {
		for expression, want := range map[string]int{"constraint:node==/(/": 400, "constraint:node==n9": 503} {
			status, body := u.post("/containers/create", fmt.Sprintf(`{"Image":%q,"Env":[%q]}`, tiny, expression))
			if status != want || !strings.HasPrefix(body, `{"message":"`) {
				u.t.Errorf("%s: status %d, want %d: %s", expression, status, want, body)
			}
		}
	})
}

// portInUseError is the engines' error for a port that another container uses.
const portInUseError = "port is already allocated"

func TestPlacement_ports(t *testing.T) {
	u := newUser(t)
	var nodes []string
	for i := range 3 {
		nodes = append(nodes, u.nodeOf(u.run("--name", fmt.Sprint("web", i), "-p", "80:80", tiny)))
	}
	u.sub("each container is placed where its port is free", func(u *user) {
		sameList(u.t, "nodes", sorted(nodes...), []string{"n1", "n2", "n3"})
	})
	u.sub("with no free port left, a container is created but cannot start", func(u *user) {
		u.docker("run", "-d", "--name", "web3", "-p", "80:8080", tiny).wantStatus(125).wantStderr(portInUseError)
		equal(u.t, "state", u.inspect("{{.State.Status}}", "web3"), "created")
		u.docker("rm", "web3").ok()
	})
	u.sub("another protocol, a random port and a range do not conflict", func(u *user) {
		u.run("-p", "80:80/udp", tiny)
		u.run("-p", "80", tiny)
		u.run("-p", "80-90:80", tiny)
	})
	u.sub("the port is free again after its container is removed", func(u *user) {
		u.docker("rm", "-f", "web1").ok()
		equal(u.t, "node", u.nodeOf(u.run("-p", "80:80", tiny)), nodes[1])
	})
	u.sub("a stopped container occupies no port", func(u *user) {
		u.docker("stop", "-t", "1", "web2").ok()
		equal(u.t, "node", u.nodeOf(u.run("--name", "web4", "-p", "80:80", tiny)), nodes[2])
		u.docker("start", "web2").wantStatus(1).wantStderr(portInUseError)
		u.docker("rm", "-f", "web4").ok()
		u.docker("start", "web2").ok()
	})
	u.sub("on the host's network, exposed ports count", func(u *user) {
		var nodes []string
		for range 3 {
			nodes = append(nodes, u.nodeOf(u.run("--network", "host", "--expose", "9000", tiny)))
		}
		sameList(u.t, "nodes", sorted(nodes...), []string{"n1", "n2", "n3"})
		u.run("--network", "host", "--expose", "9000", tiny)
	})
	u.sub("concurrent creates do not get the same port", func(u *user) {
		var all []*runningCommand
		for range 6 {
			all = append(all, u.start("run", "-d", "-p", "8000:80", tiny))
		}
		var ok int
		for _, b := range all {
			if r := b.wait(); r.code == 0 {
				ok++
			} else {
				r.wantStatus(125).wantStderr(portInUseError)
			}
		}
		equal(u.t, "containers with port 8000", ok, 3)
	})
}

func TestPlacement_dependencies(t *testing.T) {
	u := newUser(t)
	for _, node := range []string{"n1", "n3"} {
		u.run("--name", "base-"+node, "--network", "bridge", "-v", "/shared", "-e", "constraint:node=="+node, tiny)
	}
	started := map[string]bool{} // by option, because starting a container is slow
	for _, option := range [][]string{
		{"--volumes-from", "base-n3"}, {"--volumes-from", "base-n3:ro"}, {"--link", "base-n3:base"}, {"--network", "container:base-n3"},
		{"--network", "container:n3/base-n3"}, {"--volumes-from", "n3/base-n3"}, {"--link", "n3/base-n3:base"},
		{"--network", "container:" + u.inspect("{{.Id}}", "base-n3")}, {"--pid", "container:base-n3"}, {"--ipc", "container:base-n3"},
	} {
		u.sub("with "+strings.Join(option, " ")+" it goes where the other is, and works", func(u *user) {
			if option[0] == "--ipc" {
				u.docker("rm", "-f", "base-n3").ok()
				u.run("--name", "base-n3", "--network", "bridge", "--ipc", "shareable", "-e", "constraint:node==n3", tiny)
			}
			if !started[option[0]] {
				started[option[0]] = true
				equal(u.t, "node", u.nodeOf(u.run(append(option, tiny)...)), "n3")
			}
			equal(u.t, "node of the next", u.nodeOf(u.output(append(append([]string{"create"}, option...), tiny)...)), "n3")
		})
	}
	u.sub("all of them must be on one node", func(u *user) {
		u.docker("run", "-d", "--volumes-from", "base-n1", "--link", "base-n3:base", tiny).wantStatus(125).
			wantStderr(noNodeError, "--volumes-from=base-n1", "--link=base-n3:base")
	})
	u.sub("a missing dependency is an error", func(u *user) {
		u.docker("run", "-d", "--volumes-from", "nobody", tiny).wantStatus(125).wantStderr("nobody")
		u.docker("run", "-d", "--network", "container:nobody", tiny).wantStatus(125).wantStderr("nobody")
	})
	u.sub("a volume from another container has that container's data", func(u *user) {
		u.docker("exec", "base-n1", "tiny", "write", "/shared/text", "from the other").ok()
		u.docker("run", "--rm", "--volumes-from", "base-n1", tiny, "tiny", "cat", "/shared/text").ok().wantStdout("from the other\n")
	})
}

func TestPlacement_resources(t *testing.T) {
	u := newUser(t)
	cpus := u.onEngine("n1").output("info", "-f", "{{.NCPU}}")
	u.sub("containers reserve CPUs until none are left", func(u *user) {
		var nodes []string
		for range 3 {
			nodes = append(nodes, u.create("--cpus", cpus))
		}
		sameList(u.t, "nodes", sorted(nodes...), []string{"n1", "n2", "n3"})
		u.docker("create", "--cpus", cpus, tiny).wantStatus(1).
			wantStderr(noNodeError, "no resources available to schedule container: asked for "+cpus+" CPUs")
		u.docker("create", tiny).ok()
		u.docker("info").ok().wantOutput("Reserved CPUs: " + cpus + " / ")
	})
	u.sub("containers reserve memory until none is left", func(u *user) {
		u.docker("create", "--memory", "1000g", tiny).wantStatus(1).
			wantStderr("no resources available to schedule container: asked for 1000 GiB of memory")
		memory := u.engineMemory()
		large := memory * 5 / 6 >> 30 // whole GiB, which docker info shows without rounding
		u.create("--name", "large", "--memory", fmt.Sprint(large<<30), "-e", "constraint:node==n1")
		u.docker("info").ok().wantOutput(fmt.Sprintf("Reserved Memory: %d GiB / ", large))
		for range 3 {
			if node := u.create("--memory", fmt.Sprint(memory/3)); node == "n1" {
				u.t.Error("chose n1, which is the node with the least free resources")
			}
		}
		u.docker("rm", "large").ok()
		u.docker("info").ok().wantOutput("Reserved Memory: 0 B / ")
	})
	u.sub("update changes the reservation", func(u *user) {
		u.create("--name", "grows", "--memory", "100m", "-e", "constraint:node==n1") // n1 has no other reservation
		u.docker("update", "--memory", "300m", "--memory-swap", "300m", "grows").ok()
		reserved, _, _ := strings.Cut(u.engine("n1").rows["Reserved Memory"], " / ")
		equal(u.t, "reserved memory of n1", reserved, "300 MiB")
	})
}

func TestPlacement_strategies(t *testing.T) {
	longtest.Only(t) // the usual run has TestPlace_ordersByStrategy
	u := newUser(t)
	count := func(u *user, args ...string) map[string]int {
		nodes := map[string]int{}
		for range 6 {
			nodes[u.create(args...)]++
		}
		return nodes
	}
	u.sub("spread balances the number of containers", func(u *user) {
		if nodes := count(u); nodes["n1"] != 2 || nodes["n2"] != 2 || nodes["n3"] != 2 {
			u.t.Errorf("six containers are on %v", nodes)
		}
	})
	u.sub("binpack fills one node before the next", func(u *user) {
		u = u.withManager(u.newManager("binpack", "--strategy=binpack"))
		u.awaitEngines(machines)
		u.docker("info").ok().wantOutput("Strategy: binpack")
		tenth := u.engineMemory() / 10
		u.create("--memory", fmt.Sprint(2*tenth), "-e", "constraint:node==n2")
		if nodes := count(u, "--memory", fmt.Sprint(tenth)); nodes["n2"] != 6 {
			u.t.Errorf("six containers are on %v", nodes)
		}
	})
	u.sub("random uses all nodes", func(u *user) {
		u = u.withManager(u.newManager("random", "--strategy=random"))
		u.awaitEngines(machines)
		u.docker("info").ok().wantOutput("Strategy: random")
		nodes := map[string]int{}
		for i := 0; i < 30 && len(nodes) < 3; i++ {
			nodes[u.create()]++
		}
		if len(nodes) != 3 { // happens once in 10^5 runs
			u.t.Errorf("30 containers are on %v", nodes)
		}
	})
	u.sub("a manager without a filter does not apply it", func(u *user) {
		u = u.withManager(u.newManager("filters", "--filter=health", "--filter=port"))
		u.awaitEngines(machines)
		u.docker("info").ok().wantOutput("Filters: health, port\n")
		u.docker("create", "-e", "constraint:rack==z", tiny).ok()
	})
}
