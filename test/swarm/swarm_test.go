//go:build linux

package swarm_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

const (
	manager = "Ready Active manager"
	worker  = "Ready Active"
)

var errNoLeader = errors.New("no manager is the leader")

// TestSwarm covers the lifecycle of a swarm with three managers and a worker. Steps
// depend on each other, and a daemon is restarted whenever its state on disk has
// changed.
func TestSwarm(t *testing.T) {
	s := newCluster(t, 4)
	nodes := make([]*node, 4)
	for i := range nodes {
		nodes[i] = s.newNode(t, i+1)
	}
	n1, n2, n3, n4 := nodes[0], nodes[1], nodes[2], nodes[3]
	all := map[string]string{"n1": manager, "n2": manager, "n3": manager, "n4": worker}
	step := func(sentence string, do func(t *testing.T)) {
		if t.Failed() {
			return // later steps depend on this one
		}
		t.Run(sentence, do)
	}

	step("before init, a node is a plain engine", func(t *testing.T) {
		n1.docker("swarm", "leave").wantError(t, "This node is not part of a swarm")
		n1.docker("node", "ls").wantError(t, `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`)
		n1.docker("ps").ok(t)
		if err := n1.checkSwarmState("inactive"); err != nil {
			t.Error(err)
		}
	})

	step("init", func(t *testing.T) {
		n1.docker("swarm", "init", "--advertise-addr", n1.addr).wantOutput(t, "is now a manager.",
			"docker swarm join --token SWMTKN-1-", n1.addr+":2377", "To add a manager to this swarm, run 'docker swarm join-token manager' and follow the instructions.")
		n1.docker("swarm", "init").wantError(t, `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`)
		restartAll(t, n1)
		n1.waitForMembers(t, map[string]string{"n1": "Ready Active Leader"})
	})

	step("join as worker and as manager", func(t *testing.T) {
		n4.docker("swarm", "join", "--token", strings.Replace(n1.token(t, "worker"), "SWMTKN-1-", "SWMTKN-9-", 1), n1.addr+":2377").wantError(t, "token")
		n4.join(t, n1, "worker")
		for _, n := range []*node{n2, n3} {
			n.join(t, n1, "manager")
		}
		n4.docker("node", "ls").wantError(t, "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.")
		n2.waitForMembers(t, all)
		n2.docker("node", "ls").wantOutput(t, "Ready", "Active", "Leader", "Reachable", "n4")
		restartAll(t, n3, n4)
		n3.waitForMembers(t, all)
	})

	step("secrets and configs, from any manager, with each command line", func(t *testing.T) {
		for i, cli := range s.clis {
			name := "secret-" + string(rune('a'+i))
			n2.dockerWith(cli, "pw", "secret", "create", "-l", "k=v", name, "-").ok(t)
			n3.dockerWith(cli, "pw", "secret", "create", name, "-").wantError(t, "secret "+name+" already exists")
			n1.dockerWith(cli, "", "secret", "ls").wantOutput(t, name)
			n1.dockerWith(cli, "", "secret", "inspect", "--pretty", name).wantOutput(t, "k=v")
			n3.dockerWith(cli, "content", "config", "create", name, "-").ok(t)
			n1.dockerWith(cli, "", "config", "inspect", "--pretty", name).wantOutput(t, "content")
			n2.dockerWith(cli, "", "config", "rm", name).ok(t)
			n2.dockerWith(cli, "", "config", "rm", name).wantError(t, name) // the wording differs between command lines
		}
		restartAll(t, n1)
		n1.docker("secret", "rm", "secret-a").ok(t)
		n3.waitForMembers(t, all)
	})

	step("node update, inspect, promote and demote", func(t *testing.T) {
		n2.docker("node", "update", "--label-add", "zone=a", "--availability", "drain", "n4").wantOutput(t, "n4")
		n3.docker("node", "inspect", "--pretty", "n4").wantOutput(t, "zone=a", "Drain", "Ready")
		n3.docker("node", "update", "--availability", "active", "n4").ok(t)
		n1.docker("node", "inspect", "--pretty", "self").wantOutput(t, "Hostname:", "n1", "Manager Status:")

		n1.docker("node", "promote", "n4").wantOutput(t, "Node n4 promoted to a manager in the swarm.")
		n4.waitForMembers(t, map[string]string{"n1": manager, "n2": manager, "n3": manager, "n4": manager})
		restartAll(t, n4)
		n4.docker("node", "demote", "n4").wantOutput(t, "Manager n4 demoted in the swarm.")
		n1.waitForMembers(t, all)
		restartAll(t, n4)
	})

	step("the leader demotes itself and is promoted again", func(t *testing.T) {
		leader, others := leaderOf(t, n1, n2, n3)
		leader.docker("node", "demote", leader.name).ok(t)
		others[0].waitForMembers(t, map[string]string{leader.name: worker, others[0].name: manager, others[1].name: manager, "n4": worker})
		restartAll(t, leader)
		others[1].docker("node", "promote", leader.name).ok(t)
		leader.waitForMembers(t, all)
		restartAll(t, leader)
	})

	step("rotated join tokens replace the old ones", func(t *testing.T) {
		longtest.Only(t) // the usual run has the tests of manager/issuer
		old := n1.token(t, "worker")
		if fresh := n2.docker("swarm", "join-token", "--rotate", "-q", "worker").ok(t); fresh == old || fresh != n3.token(t, "worker") {
			t.Errorf("the token was %s and is %s", old, fresh)
		}
		n4.docker("swarm", "leave").wantOutput(t, "Node left the swarm.")
		n1.waitForMembers(t, map[string]string{"n1": manager, "n2": manager, "n3": manager, "n4": "Down Active"})
		n4.docker("swarm", "join", "--token", old, n1.addr+":2377").wantError(t, "A valid join token is necessary to join this cluster")
		n1.docker("node", "rm", "n4").wantOutput(t, "n4")
		n4.join(t, n2, "worker")
		restartAll(t, n4)
		n1.waitForMembers(t, all)
	})

	step("a new root certificate reaches all nodes", func(t *testing.T) {
		old := n1.docker("swarm", "ca").ok(t)
		n1.docker("swarm", "ca", "--rotate").wantOutput(t, "BEGIN CERTIFICATE")
		if fresh := n2.docker("swarm", "ca").ok(t); fresh == old {
			t.Errorf("the root is still\n%s", old)
		}
		restartAll(t, n2, n4)
		n3.waitForMembers(t, all)
	})

	step("a locked manager starts after it is unlocked", func(t *testing.T) {
		n1.docker("swarm", "update", "--autolock=true").wantOutput(t, "SWMKEY-1-")
		key := n2.docker("swarm", "unlock-key", "-q").ok(t)
		restart := func() {
			t.Helper()
			n2.restart(t)
			eventually(t, func() error {
				if err := n2.checkSwarmState("locked"); err == nil {
					return nil
				}
				return n2.checkSwarmState("active")
			})
		}
		eventually(t, func() error { // the other managers enable autolock asynchronously
			restart()
			return n2.checkSwarmState("locked")
		})
		n2.docker("node", "ls").wantError(t, `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.`)
		n2.dockerWith(s.clis[0], "SWMKEY-1-"+strings.Repeat("A", 43)+"\n", "swarm", "unlock").wantError(t, "swarm could not be unlocked: invalid key provided")
		n2.dockerWith(s.clis[0], key+"\n", "swarm", "unlock").ok(t)
		n2.waitForMembers(t, all)
		n1.docker("swarm", "update", "--autolock=false").ok(t)
		eventually(t, func() error {
			restart()
			if err := n2.checkSwarmState("locked"); err == nil {
				n2.dockerWith(s.clis[0], key+"\n", "swarm", "unlock").ok(t)
				return errors.New("n2 is still locked when it starts")
			}
			return nil
		})
	})

	step("without a quorum a manager reports an error, and recovers with the quorum", func(t *testing.T) {
		longtest.Only(t) // the usual run has TestContainersSurviveFailures
		leader, others := leaderOf(t, n1, n2, n3)
		for _, n := range []*node{leader, others[0]} {
			n.kill(t)
		}
		last := others[1]
		const noLeader = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online."
		create := func() result { return last.dockerWith(s.clis[0], "x", "config", "create", "lost", "-") }
		// The first request may still be forwarded to the leader that is gone.
		if r := create(); !strings.Contains(r.err, "connection to the swarm's leader lost before it answered") {
			r.wantError(t, noLeader)
		}
		create().wantError(t, noLeader)
		leader.start(t)
		others[0].start(t)
		last.waitForMembers(t, all)
		last.dockerWith(s.clis[0], "x", "config", "create", "found", "-").ok(t)
	})

	step("a manager works while its engine is down", func(t *testing.T) {
		if err := s.Lab.Kill(t.Context(), n2.name); err != nil {
			t.Fatal(err)
		}
		n2.waitForMembers(t, all)
		n2.docker("info").wantOutput(t, "Swarm: active", "Is Manager: true")
		n2.docker("ps").ok(t) // the containers of the other nodes
		n2.docker("plugin", "ls").wantError(t, "the engine at unix:///var/run/docker.sock cannot be reached")
		if err := s.Lab.Start(t.Context(), n2.name); err != nil {
			t.Fatal(err)
		}
		n2.docker("ps").ok(t)
	})

	step("leave", func(t *testing.T) {
		n1.docker("swarm", "leave").wantError(t, "You are attempting to leave the swarm on a node that is participating as a manager.")
		n1.docker("swarm", "leave", "--force").ok(t)
		if err := n1.checkSwarmState("inactive"); err != nil {
			t.Error(err)
		}
		restartAll(t, n4)
		n2.waitForMembers(t, map[string]string{"n1": "Down Active", "n2": manager, "n3": manager, "n4": worker})
		n2.docker("node", "rm", "n1").ok(t)
		n1.docker("swarm", "init", "--advertise-addr", n1.addr).ok(t)
		n1.waitForMembers(t, map[string]string{"n1": "Ready Active Leader"})
	})
}

// token returns the join token of a role.
func (n *node) token(t *testing.T, role string) string {
	t.Helper()
	return n.docker("swarm", "join-token", "-q", role).ok(t)
}

// join adds the node to a manager's swarm.
func (n *node) join(t *testing.T, to *node, role string) {
	t.Helper()
	n.docker("swarm", "join", "--advertise-addr", n.addr, "--token", to.token(t, role), to.addr+":2377").
		wantOutput(t, "This node joined a swarm as a "+role+".")
}

// leaderOf separates the leader from the other managers.
func leaderOf(t *testing.T, managers ...*node) (leader *node, others []*node) {
	t.Helper()
	eventually(t, func() error {
		leader, others = nil, nil
		rows, err := managers[0].members()
		for _, n := range managers {
			if strings.HasSuffix(rows[n.name], " Leader") {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		if err == nil && leader == nil {
			err = errNoLeader
		}
		return err
	})
	return leader, others
}
