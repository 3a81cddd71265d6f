//go:build linux

package chaos_test

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
)

// machine is a node of the swarm. Its method Host returns the address of the engine.
type machine struct {
	*harness.Node
	disk string // a small file system with skep's state
	// current is its address now. Machine.Addr is the one that it boots with.
	current atomic.Pointer[netip.Addr]
	// manager is its role as the test has set it.
	manager bool
}

// newMachine puts the state of a node into its directory in disks.
func newMachine(n *harness.Node, disks string) *machine {
	m := &machine{Node: n, disk: filepath.Join(disks, n.Name)}
	m.UseStateDir(filepath.Join(m.disk, "state"))
	m.current.Store(&n.Addr)
	return m
}

// mountDisks returns a directory with a file system for each of n machines. Machines see only the mounts that
// are older than their boot.
func mountDisks(t *testing.T, n int) string {
	dir := t.TempDir()
	for i := range n {
		disk := filepath.Join(dir, fmt.Sprint("n", i+1))
		must(t, os.Mkdir(disk, 0o700))
		must(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=256m"))
		t.Cleanup(func() { must(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	}
	return dir
}

func (m *machine) address() netip.Addr { return *m.current.Load() }

// shell runs a script in the machine.
func (m *machine) shell(t *testing.T, script string) {
	t.Helper()
	out, err := m.Daemon.Lab.Command(t.Context(), m.Name, "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s on %s: %v\n%s", script, m.Name, err, out)
	}
}

// setAddress replaces the machine's address, with a gap as between two leases.
// Its engine can still bind the first one.
func (m *machine) setAddress(t *testing.T, to netip.Addr, gap time.Duration) {
	t.Helper()
	m.shell(t, `echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind
		route=$(ip -4 route show default)
		ip -4 addr flush dev eth0
		sleep `+fmt.Sprint(gap.Seconds())+`
		ip addr add `+to.String()+`/24 dev eth0
		[ -z "$route" ] || ip route replace $route`)
	m.current.Store(&to)
}

// otherAddress returns the address that the machine does not have now, of the two that it alternates between.
func (m *machine) otherAddress() netip.Addr {
	if m.address() != m.Addr {
		return m.Addr
	}
	other := m.Addr.As4()
	other[3] += 100
	return netip.AddrFrom4(other)
}

// drop discards the incoming packets that match an nftables expression, until the returned function is called.
func (m *machine) drop(t *testing.T, match string) (end func()) {
	t.Helper()
	m.shell(t, `nft 'add table inet chaos
		add chain inet chaos in { type filter hook prerouting priority -400; }
		add rule inet chaos in iifname eth0 `+match+` drop'`)
	return func() { m.shell(t, "nft delete table inet chaos") }
}

// fillDisk takes all free space of the disk, until the returned function is called.
func (m *machine) fillDisk(t *testing.T) (end func()) {
	t.Helper()
	filler, err := os.Create(filepath.Join(m.disk, "filler"))
	must(t, err)
	defer filler.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = filler.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	return func() { must(t, os.Remove(filler.Name())) }
}

// pid returns the process ID of the running daemon.
func (m *machine) pid(t *testing.T) int {
	t.Helper()
	pid, err := labtest.ServerOf(strings.TrimPrefix(m.DaemonHost, "unix://"))
	must(t, err)
	return pid
}

// bootOrder says when skep starts: a negative value is that long before the engine, a positive one after it.
type bootOrder time.Duration

func (o bootOrder) String() string {
	if o < 0 {
		return fmt.Sprintf("skep %s before the engine", -time.Duration(o))
	}
	return fmt.Sprintf("skep %s after the engine", time.Duration(o))
}

// boot starts a machine that is off. The returned channel gets the result when the engine answers, which may
// need skep and the other machines.
func (m *machine) boot(t *testing.T, order bootOrder) <-chan error {
	t.Helper()
	must(t, m.Daemon.Lab.Boot(t.Context(), m.Name))
	if m.address() != m.Addr {
		m.setAddress(t, m.address(), 0)
	}
	if order < 0 {
		m.Daemon.Start(t)
		time.Sleep(-time.Duration(order))
	}
	started := make(chan error, 1)
	go func() { started <- m.Daemon.Lab.Start(t.Context(), m.Name) }()
	if order >= 0 {
		time.Sleep(time.Duration(order))
		m.Daemon.Start(t)
	}
	return started
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
