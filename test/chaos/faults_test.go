//go:build linux

package chaos_test

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/finding"
)

// faultKind is something that happens to a machine, or between two.
type faultKind struct {
	name string
	// pair is set if the fault is between two machines.
	pair bool
	// named has the checks of which one must name the fault. It is empty if skep mends the fault while it lasts.
	named []finding.Check
	begin func(f fault) (end func())
}

// fault is a drawn faultKind.
type fault struct {
	faultKind
	t        *testing.T
	swarm    *swarm
	on, peer *machine
	random   *rand.Rand
}

func (f fault) String() string {
	if f.pair {
		return fmt.Sprintf("%s from %s to %s", f.name, f.peer.Name, f.on.Name)
	}
	return f.name + " on " + f.on.Name
}

func faultKinds() []faultKind {
	gone := []finding.Check{finding.Node, finding.Quorum}
	path := []finding.Check{finding.Path}
	engine := []finding.Check{finding.Engine}
	return []faultKind{
		{name: "power cut", named: gone, begin: fault.cutPower},
		{name: "pulled cable", named: gone, begin: fault.pullCable},
		{name: "one-way partition", pair: true, named: path, begin: fault.partition},
		{name: "loss of 30% of the packets", named: path, begin: fault.losePackets},
		{name: "closed tunnel port", named: path, begin: fault.closeTunnelPort},
		{name: "new address", begin: fault.changeAddress},
		{name: "full disk", named: []finding.Check{finding.Disk}, begin: fault.fillDisk},
		{name: "frozen skep", named: gone, begin: fault.freezeDaemon},
		{name: "killed skep", named: gone, begin: fault.killDaemon},
		{name: "frozen engine", named: engine, begin: fault.freezeEngine},
		{name: "killed engine", named: engine, begin: fault.killEngine},
		{name: "firewall reload", begin: fault.reloadFirewall},
		{name: "flushed firewall", named: []finding.Check{finding.Firewall}, begin: fault.flushFirewall},
	}
}

func (f fault) cutPower() (end func()) {
	must(f.t, f.swarm.Lab.Crash(f.t.Context(), f.on.Name))
	<-f.on.Daemon.Done()
	return func() { f.swarm.boot(f.t, f.random, f.on) }
}

// boot starts machines that are off, one after the other, each with a random order of skep and the engine.
func (s *swarm) boot(t *testing.T, random *rand.Rand, machines ...*machine) {
	var engines []<-chan error
	for _, m := range machines {
		order := bootOrder(oneOf(random, -2*time.Second, 0, time.Second, 5*time.Second))
		t.Logf("%s boots, %s", m.Name, order)
		engines = append(engines, m.boot(t, order))
	}
	for _, m := range machines {
		s.awaitDaemon(t, m)
	}
	for _, started := range engines {
		must(t, <-started)
	}
}

func (f fault) pullCable() (end func()) {
	must(f.t, f.swarm.Lab.Cut(f.t.Context(), f.on.Name))
	return func() { must(f.t, f.swarm.Lab.Reconnect(f.t.Context(), f.on.Name)) }
}

func (f fault) partition() (end func()) { return f.on.drop(f.t, "ip saddr "+f.peer.address().String()) }

func (f fault) losePackets() (end func()) { return f.on.drop(f.t, "numgen random mod 100 < 30") }

func (f fault) closeTunnelPort() (end func()) {
	return f.on.drop(f.t, fmt.Sprint("udp dport ", oneOf(f.random, 4799, 4801)))
}

// changeAddress gives the machine another address for good, with or without a restart of skep.
func (f fault) changeAddress() (end func()) {
	f.on.setAddress(f.t, f.on.otherAddress(), oneOf(f.random, 0, 2*time.Second))
	if oneOf(f.random, false, true) {
		f.swarm.restartDaemon(f.t, f.on)
	}
	return func() {}
}

func (f fault) fillDisk() (end func()) { return f.on.fillDisk(f.t) }

func (f fault) freezeDaemon() (end func()) {
	pid := f.on.pid(f.t)
	must(f.t, syscall.Kill(pid, syscall.SIGSTOP))
	return func() {
		must(f.t, syscall.Kill(pid, syscall.SIGCONT))
		f.on.Daemon.Signal(f.t, syscall.SIGCONT) // its proxy outside the machine may have stopped with it
	}
}

func (f fault) killDaemon() (end func()) {
	must(f.t, syscall.Kill(f.on.pid(f.t), syscall.SIGKILL))
	<-f.on.Daemon.Done()
	return func() { f.swarm.restartDaemon(f.t, f.on) }
}

func (f fault) freezeEngine() (end func()) {
	must(f.t, f.swarm.Lab.Pause(f.t.Context(), f.on.Name))
	return func() { must(f.t, f.swarm.Lab.Unpause(f.t.Context(), f.on.Name)) }
}

func (f fault) killEngine() (end func()) {
	must(f.t, f.swarm.Lab.Kill(f.t.Context(), f.on.Name))
	return func() { must(f.t, f.swarm.Lab.Start(f.t.Context(), f.on.Name)) }
}

// reloadFirewall removes skep's tables, except the one that the kernel lets only skep change.
func (f fault) reloadFirewall() (end func()) {
	f.on.shell(f.t, `nft list tables | grep skep | grep -v held | sed 's/^/delete /' | nft -f -`)
	return func() {}
}

// flushFirewall removes the engine's rules, too. Only its restart brings them back, as skep doctor says.
func (f fault) flushFirewall() (end func()) {
	f.on.shell(f.t, "nft flush ruleset")
	return func() { must(f.t, f.swarm.Lab.Upgrade(f.t.Context(), f.on.Name)) }
}

// blackout cuts the power of all machines, and boots them in a random order.
func (s *swarm) blackout(t *testing.T, random *rand.Rand) {
	t.Log("fault: power cut on all machines")
	var names []string
	for _, m := range s.machines {
		names = append(names, m.Name)
	}
	must(t, s.Lab.Crash(t.Context(), names...))
	for _, m := range s.machines {
		<-m.Daemon.Done()
	}
	s.boot(t, random, shuffled(random, s.machines)...)
}

// renumber gives all machines other addresses at once, and runs the command that the manual has for that.
func (s *swarm) renumber(t *testing.T, random *rand.Rand) {
	t.Log("fault: new addresses on all machines")
	manager := oneOf(random, s.withRole(true)...)
	args := []string{"reconnect", "--host", manager.DaemonHost}
	for _, m := range s.machines {
		m.setAddress(t, m.otherAddress(), oneOf(random, 0, time.Second))
		if m != manager {
			args = append(args, m.address().String())
		}
	}
	began := time.Now()
	if out, err := exec.CommandContext(t.Context(), s.Exe, args...).CombinedOutput(); err != nil {
		t.Fatalf("skep %v: %v: %s", args, err, out)
	}
	t.Logf("skep reconnect on %s succeeds after %.1f s", manager.Name, time.Since(began).Seconds())
}
