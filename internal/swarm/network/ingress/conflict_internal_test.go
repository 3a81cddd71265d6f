package ingress

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/model/finding"
)

func parse(list string) (all []netip.Addr) {
	for text := range strings.FieldsSeq(list) {
		all = append(all, netip.MustParseAddr(text))
	}
	return all
}

func show(all []netip.Addr) string {
	if all == nil {
		return "all"
	}
	return strings.Trim(fmt.Sprint(all), "[]")
}

// fakeMachine has a program that listens on port 22 at these addresses.
type fakeMachine struct{ program string }

func (m *fakeMachine) Listeners(string) (all []netip.AddrPort, _ error) {
	for _, a := range parse(m.program) {
		all = append(all, netip.AddrPortFrom(a, 22))
	}
	return all, nil
}

func (*fakeMachine) Addresses() ([]netip.Addr, error) { return parse("::1 10.0.0.1 10.0.0.2"), nil }

var ssh = Port{"tcp", 22}

// division returns the addresses of the service git that the kernel forwards, and those of its sockets.
func division(i *Ingress, bound []netip.Addr) string {
	open := []netip.Addr{}
	for _, s := range i.freeSockets(ssh, bound) {
		open = append(open, s.addr)
		if !s.addr.IsValid() {
			open = nil
		}
	}
	return show(i.forwardedAddresses(ssh, "git", bound)) + "|" + show(open)
}

func TestConflict_leavesAProgramItsAddresses(t *testing.T) {
	for _, c := range []struct{ program, bound, want, outcome string }{
		{"", "", "all|all", ""},
		{"0.0.0.0", "", "|", "program"},
		{"::", "", "|", "program"},
		{"127.0.0.53", "", "all|10.0.0.1 10.0.0.2", "shared"},
		{"10.0.0.1", "", "::1 10.0.0.2|::1 10.0.0.2", "shared"},
		{"127.0.0.53", "127.0.0.1", "127.0.0.1|127.0.0.1", ""},
		{"127.0.0.1", "127.0.0.1", "127.0.0.1|", "program"},
		{"10.0.0.1", "10.0.0.2", "10.0.0.2|10.0.0.2", ""},
		{"10.0.0.1", "10.0.0.1 10.0.0.2", "10.0.0.2|10.0.0.2", "shared"},
		{"0.0.0.0", "10.0.0.2", "|", "program"},
		{"0.0.0.0", "10.0.0.9", "|", ""}, // the address of another node
	} {
		i := New(Config{Machine: &fakeMachine{c.program}})
		outcome := ""
		for _, found := range i.Predict("git", map[Port][]netip.Addr{ssh: parse(c.bound)}) {
			outcome += string(found.Outcome)
		}
		i.findConflict(ssh)
		if got := division(i, parse(c.bound)); got != c.want || outcome != c.outcome {
			t.Errorf("%+v: got %q and %q", c, got, outcome)
		}
	}
}

// restarted returns the Ingress of a new process, after it has tried to open the port.
func restarted(t *testing.T, cfg Config, forwarded map[Port][]netip.Addr) *Ingress {
	t.Helper()
	i := New(cfg)
	if err := i.Restore(forwarded); err != nil {
		t.Fatal(err)
	}
	i.findConflict(ssh)
	i.inherit(ssh, "git")
	i.report()
	return i
}

func wantDivision(t *testing.T, when string, i *Ingress, want string) {
	t.Helper()
	i.recheck()
	if got := division(i, nil); got != want {
		t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func TestConflict_letsAProgramStartAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &fakeMachine{"0.0.0.0"}
		cfg := Config{Machine: m, File: filepath.Join(t.TempDir(), "ports.json")}
		restarted(t, cfg, nil)
		m.program = ""
		i := restarted(t, cfg, map[Port][]netip.Addr{ssh: nil})
		time.Sleep(bootTime - time.Second)
		wantDivision(t, "before the program has started", i, "all|")
		m.program = "0.0.0.0"
		wantDivision(t, "when it has", i, "|")
		m.program = ""
		time.Sleep(restartTime - time.Second)
		wantDivision(t, "while it may restart", i, "all|")
		time.Sleep(time.Second)
		wantDivision(t, "afterwards", i, "all|all")
		i.report()
		wantDivision(t, "after the next boot", restarted(t, cfg, nil), "all|all")
	})
}

func TestRestore_keepsAForwardedPortWhileItsServicePublishesIt(t *testing.T) {
	cfg := Config{Machine: &fakeMachine{"0.0.0.0"}}
	wantDivision(t, "a port that was left to the program", restarted(t, cfg, map[Port][]netip.Addr{ssh: {}}), "|")
	cfg.File = filepath.Join(t.TempDir(), "ports.json")
	wantDivision(t, "after an upgrade", restarted(t, cfg, map[Port][]netip.Addr{ssh: nil}), "all|")
	i := restarted(t, cfg, nil)
	i.SetPublishers(map[Port]string{ssh: "git"})
	wantDivision(t, "after a reboot", i, "all|")
	i.SetPublishers(map[Port]string{})
	i.SetPublishers(map[Port]string{ssh: "git"})
	wantDivision(t, "when it is published anew", i, "|")
}

func TestReport_postsFailuresWhileTheyLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		findings := new(finding.Set)
		i := New(Config{Findings: findings})
		i.AddTask(Task{ID: "a", Ports: map[Port]netip.AddrPort{{"sctp", 9}: {}, {"udp", 53}: {}}})
		i.recordOverload("no files")
		i.report()
		for _, want := range []string{"only tcp and udp", "in no network that this node can reach", "no files"} {
			if got := fmt.Sprint(findings.List()); strings.Count(got, want) != 1 {
				t.Errorf("got %s, want %q once", got, want)
			}
		}
		i.RemoveTask("a")
		time.Sleep(overloadTime)
		if pending := i.report(); pending || len(findings.List()) > 0 {
			t.Errorf("got %v, want no more findings", findings.List())
		}
	})
}
