//go:build linux

package virtualengine

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestJourney_networks(t *testing.T) {
	u := newUser(t)
	list := func(u *user, args ...string) []string {
		u.t.Helper()
		return u.docker(append([]string{"network", "ls", "--format", "{{.Name}}"}, args...)...).ok().lines()
	}
	u.sub("the built-in networks of all engines are shown once", func(u *user) {
		sameList(u.t, "docker network ls", list(u), []string{"bridge", "host", "none"})
		u.docker("network", "ls").ok().wantOutput("NETWORK ID", "NAME", "DRIVER", "SCOPE", " bridge ")
	})
	var id string
	u.sub("create creates it on the given node, or on any", func(u *user) {
		id = u.output("network", "create", "--label", "tier=web", "--subnet", "172.30.0.0/24", "n2/lan")
		if !fullID.MatchString(id) {
			u.t.Errorf("network create prints %q", id)
		}
		u.docker("network", "create", "anywhere").ok()
		sameList(u.t, "docker network ls", list(u, "--filter", "type=custom"), []string{"anywhere", "lan"})
		u.onEngine("n2").docker("network", "inspect", "lan").ok()
		u.docker("network", "create", "n9/lan").wantStatus(1)
		u.docker("network", "create", "n2/lan").wantStatus(1).wantStderr("network with name lan already exists")
		u.docker("network", "create", "--subnet", "172.30.0.0/24", "n2/lan3").wantStatus(1).wantStderr("Pool overlaps with other one on this address space")
	})
	u.sub("inspect finds it by name, node/name, ID and prefix", func(u *user) {
		for _, ref := range []string{"lan", "n2/lan", id, id[:12], id[:6]} {
			equal(u.t, "ID", u.output("network", "inspect", "-f", "{{.Id}}", ref), id)
		}
		equal(u.t, "subnet", u.output("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}} {{.Labels.tier}} {{.Driver}}", "lan"), "172.30.0.0/24 web bridge")
		equal(u.t, "docker inspect", u.output("inspect", "-f", "{{.Id}}", "lan"), id)
		u.docker("network", "inspect", "nosuch").wantStatus(1).wantStdout("[]\n").wantStderr("nosuch")
		u.docker("network", "inspect", "n1/lan").wantStatus(1)
	})
	for _, tc := range []struct {
		filters string
		want    []string
	}{
		{"name=lan", []string{"lan"}},
		{"name=la", []string{"lan"}},
		{"name=n2/lan", []string{"n2/lan"}},
		{"id=" + id[:20], []string{"lan"}},
		{"label=tier=web", []string{"lan"}},
		{"label=tier=db", nil},
		{"driver=host", []string{"host"}},
		{"type=custom node=n2 label=tier", []string{"lan"}},
		{"node=n1 label=tier", nil},
		{"node=n3 type=builtin", []string{"bridge", "host", "none"}},
		{"scope=swarm", nil},
	} {
		u.sub("filter "+tc.filters, func(u *user) {
			var args []string
			for f := range strings.FieldsSeq(tc.filters) {
				args = append(args, "--filter", f)
			}
			sameList(u.t, "networks", list(u, args...), tc.want)
		})
	}
	u.sub("invalid filters are rejected", func(u *user) {
		u.docker("network", "ls", "--filter", "type=odd").wantStatus(1).wantStderr("'type'='odd'")
		u.docker("network", "ls", "--filter", "nosuch=1").wantStatus(1).wantStderr("nosuch")
	})
	u.sub("a container is placed on the node of its network, with or without the node in the name", func(u *user) {
		for _, ref := range []string{"lan", "n2/lan", id} {
			equal(u.t, "node", u.nodeOf(u.output("create", "--network", ref, tiny)), "n2")
		}
		u.docker("run", "-d", "--network", "lan", "-e", "constraint:node==n1", tiny).wantStatus(125).wantStderr(noNodeError)
		u.docker("run", "-d", "--network", "nosuch", tiny).wantStatus(125).wantStderr("network nosuch not found")
		equal(u.t, "node", u.nodeOf(u.output("create", "--network", "n3/bridge", tiny)), "n3")
	})
	u.sub("its containers can resolve each other by name", func(u *user) {
		u.run("--network", "lan", "--network-alias", "alias", "--name", "server", tiny, "tiny", "serve")
		host := u.inspect("{{.Config.Hostname}}", "server")
		u.docker("run", "--rm", "--network", "lan", tiny, "tiny", "get", "http://server/", "http://alias/").ok().wantStdout(strings.Repeat("hello from "+host+"\n", 2))
	})
	u.sub("inspect shows its containers", func(u *user) {
		var networks []struct {
			Containers map[string]struct{ Name, IPv4Address string }
		}
		if err := json.Unmarshal([]byte(u.output("network", "inspect", "lan")), &networks); err != nil {
			u.t.Fatal(err)
		}
		found := networks[0].Containers[u.inspect("{{.Id}}", "server")]
		if !strings.HasSuffix(found.Name, "server") || !strings.HasPrefix(found.IPv4Address, "172.30.0.") {
			u.t.Errorf("inspect shows %v", networks[0].Containers)
		}
	})
	u.sub("connect and disconnect", func(u *user) {
		u.run("--network", "n2/bridge", "--name", "visitor", tiny)
		u.docker("network", "connect", "--alias", "guest", "--ip", "172.30.0.77", "lan", "visitor").ok()
		equal(u.t, "address", u.inspect("{{.NetworkSettings.Networks.lan.IPAddress}}", "visitor"), "172.30.0.77")
		sameList(u.t, "docker ps", u.names("--filter", "network=lan", "--filter", "name=visitor"), []string{"visitor"})
		u.docker("network", "connect", "lan", "visitor").wantStatus(1).wantStderr("already exists in network lan")
		u.docker("network", "disconnect", "n2/lan", "n2/visitor").ok()
		sameList(u.t, "docker ps", u.names("--filter", "network=lan", "--filter", "name=visitor"), nil)
		u.docker("network", "disconnect", "lan", "visitor").wantStatus(1).wantStderr("is not connected")
		u.docker("create", "--name", "stranger", "-e", "constraint:node==n1", tiny).ok()
		u.docker("network", "connect", "lan", "stranger").wantStatus(1).wantStderr("n1", "n2")
		u.docker("network", "connect", "nosuch", "visitor").wantStatus(1).wantStderr("nosuch")
		u.docker("network", "connect", "lan", "nobody").wantStatus(1).wantStderr("nobody")
	})
	u.sub("rm removes it, unless it is in use", func(u *user) {
		u.docker("network", "rm", "lan").wantStatus(1).wantStderr("has active endpoints")
		u.docker(append([]string{"rm", "-f"}, u.docker("ps", "-aq").ok().lines()...)...).ok()
		u.docker("network", "rm", "lan").ok().wantStdout("lan\n")
		u.docker("network", "rm", "lan").wantStatus(1).wantStderr("lan")
		u.docker("network", "rm", "bridge").wantStatus(1)
		u.docker("network", "rm", "n1/bridge").wantStatus(1).wantStderr("bridge is a pre-defined network and cannot be removed")
	})
	u.sub("prune removes unused networks on all nodes", func(u *user) {
		u.docker("network", "create", "n1/idle").ok()
		u.docker("network", "create", "n3/idle").ok()
		u.docker("network", "create", "n3/busy").ok()
		u.run("--network", "busy", tiny)
		pruned := u.docker("network", "prune", "-f").ok().lines()
		sameList(u.t, "printed lines", sorted(pruned...), []string{"Deleted Networks:", "anywhere", "idle"})
		sameList(u.t, "networks", list(u, "--filter", "type=custom"), []string{"busy"})
		u.docker("network", "prune", "-f").ok().wantStdout("")
	})
	u.sub("two networks with the same name are told apart by their node", func(u *user) {
		u.docker("network", "create", "n1/twin").ok()
		u.docker("network", "create", "n2/twin").ok()
		u.docker("network", "inspect", "twin").wantStatus(1).wantStderr("n1/twin", "n2/twin")
		equal(u.t, "node", u.nodeOf(u.output("create", "--network", "n1/twin", tiny)), "n1")
		if node := u.nodeOf(u.output("create", "--network", "twin", tiny)); node == "n3" {
			u.t.Error("the container is on n3, which lacks the network twin")
		}
		u.docker("network", "rm", "twin").wantStatus(1).wantStderr("ambiguous")
	})
}
