//go:build linux

package network_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// program runs tiny as a program of the node's machine, and waits until it answers the command ask.
func (n *node) program(t *testing.T, ask string, args ...string) *labtest.Process {
	t.Helper()
	s := n.cluster
	p := &labtest.Process{Lab: s.Lab, In: n.Name, Exe: s.clientExe, Args: args, Log: t.TempDir() + "/log"}
	p.Start(t)
	t.Cleanup(func() { p.Stop(t) })
	eventually(t, func() error { return n.shell(s.clientExe + " " + ask).asError() })
	return p
}

func TestPublishedPort_leavesAProgramOfTheMachineItsAddresses(t *testing.T) {
	s := newCluster(t, 2, 1)
	mgr, worker := s.nodes[0], s.nodes[1]
	answers := func(n *node, port, want string) {
		t.Helper()
		awaitOutput(t, want, s.fromClient, "get", "http://"+n.addr+":"+port+"/")
	}
	sshd := worker.program(t, "get http://127.0.0.1:22/", "serve", ":22")
	worker.program(t, "udpget "+worker.addr+":53", "udp", worker.addr+":53")
	mgr.program(t, "get http://127.0.0.1:8080/", "serve", "127.0.0.1:8080")

	flags := []string{"-p", "22:80", "-p", "53:53/udp", "-p", "8080:80", "--constraint", "node.role==worker"}
	created := mgr.docker(serviceLine("git", true, []string{"serve"}, flags...)...)
	if !strings.Contains(created.err, "port 8080/tcp is in use on "+mgr.Name) {
		t.Errorf("want a warning: %s", created)
	}
	// Only the kernel passes the client's address on, so this waits until the rules are written.
	awaitOutput(t, s.lanAddress(t), s.fromClient, "get", "http://"+worker.addr+":8080/client")
	answers(worker, "22", "hello from "+worker.Name)
	s.fromClient("udpget", worker.addr+":53").wantOutput(t, "hello from "+worker.Name)
	answers(mgr, "22", "hello from git.1")
	answers(mgr, "8080", "hello from git.1")
	mgr.shell(s.clientExe+" get http://127.0.0.1:8080/").wantOutput(t, "hello from "+mgr.Name)

	conflict := "port 22/tcp is in use on " + worker.Name
	info := []string{"info", "--format", "{{.Warnings}}"}
	awaitOutput(t, conflict, mgr.docker, "service", "ps", "--no-trunc", "git")
	mgr.docker(info...).wantOutput(t, conflict)
	if r := mgr.docker("service", "update", "-d", "--label-add", "a=b", "git"); !strings.Contains(r.err, conflict) {
		t.Errorf("want a warning: %s", r)
	}

	// As in a reboot, skep starts before one program. As in an upgrade, another is on a port that is forwarded.
	worker.Daemon.Stop(t)
	sshd.Stop(t)
	worker.program(t, "get http://127.0.0.1:8080/", "serve", ":8080")
	worker.Daemon.Start(t)
	answers(worker, "22", "hello from git.1")
	worker.program(t, "get http://127.0.0.1:22/", "serve", ":22")
	answers(worker, "22", "hello from "+worker.Name)
	answers(worker, "8080", "hello from git.1")

	mgr.docker("service", "rm", "git").ok(t)
	eventually(t, func() error {
		if warnings := mgr.docker(info...).ok(t); strings.Contains(warnings, "is in use") {
			return fmt.Errorf("the conflicts remain: %s", warnings)
		}
		return nil
	})
}
