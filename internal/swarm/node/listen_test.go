package node_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/node"
)

// newPatientMachine returns a machine with an engine that echoes, and with a long election timeout: on
// a busy machine, elections would fail requests.
func newPatientMachine(t *testing.T, name string) *machine {
	t.Helper()
	m := newMachine(t, name)
	m.cfg = func(c *machineConfig) {
		c.ElectionTicks = 100
		c.EngineAPI = node.EngineAPI{Access: "full", Serve: echo}
	}
	m.restart()
	return m
}

// echo sends back what it receives.
func echo(ctx context.Context, managers net.Listener) {
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		conn, err := managers.Accept()
		if err != nil {
			return
		}
		serving.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			_, _ = io.Copy(conn, conn)
		})
	}
}

func wantEcho(t *testing.T, conn net.Conn) {
	t.Helper()
	got := make([]byte, 4)
	if _, err := io.WriteString(conn, "ping"); err != nil {
		t.Error(err)
	} else if _, err := io.ReadFull(conn, got); err != nil || string(got) != "ping" {
		t.Errorf("the engine answered %q, %v", got, err)
	}
}

// write creates secrets by way of each manager until stop is called. It fails the test if a request
// fails. Several clients write at a time, so that there always are requests in progress.
func write(t *testing.T, managers []*machine) (stop func()) {
	const clients = 8
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	for i := range clients * len(managers) {
		m := managers[i%len(managers)]
		writing.Go(func() {
			for ctx.Err() == nil {
				c, err := m.Control(t.Context())
				if err == nil {
					_, err = c.CreateSecret(t.Context(), &swarmv1.CreateSecretRequest{Spec: &swarmv1.SecretSpec{
						Annotations: &swarmv1.Annotations{Name: rand.Text()}, Data: []byte("x"),
					}})
				}
				if err != nil {
					t.Errorf("write by way of %s: %v", m.name, err)
					return
				}
			}
		})
	}
	return func() { cancel(); writing.Wait() }
}

// otherPort returns the address of m with another port.
func (m *machine) otherPort() string {
	host, _, _ := net.SplitHostPort(m.addr)
	return net.JoinHostPort(host, fmt.Sprint(port+1))
}

// wantAddress checks that all managers know the address of m.
func (m *machine) wantAddress(all []*machine, addr string) {
	m.t.Helper()
	until(m.t, fmt.Sprintf("the address of %s is %s everywhere", m.name, addr), func() bool {
		for _, other := range all {
			if other.nodes()[m.name].GetManagerStatus().GetAddr() != addr {
				return false
			}
		}
		return true
	})
}

func TestListen_movesManagersWithoutInterruption(t *testing.T) {
	t.Parallel()
	all := []*machine{newPatientMachine(t, "m1"), newPatientMachine(t, "m2"), newPatientMachine(t, "m3")}
	w1 := newPatientMachine(t, "w1")
	all[0].initSwarm()
	all[1].join(all[0], manager)
	all[2].join(all[0], manager)
	w1.join(all[0], worker)
	all[0].untilManagers(all...)
	for _, m := range []*machine{all[1], all[0]} { // a follower, then the leader
		engine, err := m.DialEngine(m.ctx(), w1.Local().NodeID)
		if err != nil {
			t.Fatal(err)
		}
		defer engine.Close()
		stop := write(t, all)
		err = m.Listen(m.ctx(), m.otherPort(), "")
		stop()
		if err != nil {
			t.Fatalf("%s: Listen: %v", m.name, err)
		}
		wantEcho(t, engine)
		m.wantAddress(all, m.otherPort())
		old, err := net.Listen("tcp", m.addr)
		if err != nil {
			t.Fatalf("the old port of %s is not free: %v", m.name, err)
		}
		defer old.Close()
		another, err := m.DialEngine(m.ctx(), w1.Local().NodeID)
		if err != nil {
			t.Fatalf("%s does not reach the engine of w1 any more: %v", m.name, err)
		}
		defer another.Close()
		wantEcho(t, another)
	}
	if !all[0].Leads() {
		t.Error("the leader has changed")
	}

	// The configuration still has the old addresses, whose ports are in use.
	for _, m := range all {
		m.cfg = nil
	}
	concurrently(all, (*machine).restart)
	all[0].untilManagers(all...)
	all[0].wantAddress(all, all[0].otherPort())
	all[1].wantAddress(all, all[1].otherPort())
	w1.restart()
	w1.untilState(node.Active)

	// Another configuration counts.
	all[1].stop()
	all[1].addr = newAddr()
	all[1].start()
	all[1].wantAddress(all, all[1].addr)
}

func TestListen_keepsTheOldAddressWithoutAQuorum(t *testing.T) {
	t.Parallel()
	m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
	m1.initSwarm()
	m2.join(m1, manager)
	m1.untilManagers(m1, m2)
	m2.stop()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := m1.Listen(ctx, m1.otherPort(), ""); err == nil {
		t.Error("the manager has moved without a quorum")
	}
	free, err := net.Listen("tcp", m1.otherPort())
	if err != nil {
		t.Fatalf("the new port is still in use: %v", err)
	}
	free.Close()
	m2.start()
	m1.untilManagers(m1, m2)
	m1.createSecret("new")
	m1.wantAddress([]*machine{m1, m2}, m1.addr)
}

func TestListen_changesNothingAfterAnError(t *testing.T) {
	t.Parallel()
	m1, w1 := newMachine(t, "m1"), newMachine(t, "w1")
	if err := m1.Listen(t.Context(), m1.otherPort(), ""); !errors.Is(err, node.ErrNoSwarm) {
		t.Errorf("without a swarm: got error %v, want ErrNoSwarm", err)
	}
	m1.initSwarm()
	w1.join(m1, worker)
	if err := w1.Listen(t.Context(), w1.otherPort(), ""); !errors.Is(err, node.ErrWorker) {
		t.Errorf("on a worker: got error %v, want ErrWorker", err)
	}
	taken, err := net.Listen("tcp", m1.otherPort())
	if err != nil {
		t.Fatal(err)
	}
	if err := m1.Listen(m1.ctx(), m1.otherPort(), ""); !errdefs.IsConflict(err) {
		t.Errorf("a port in use: got error %v, want a conflict", err)
	}
	taken.Close()
	for _, addr := range []string{"", "nowhere", "127.0.0.1:99999", "192.0.2.1:2377"} {
		if err := m1.Listen(m1.ctx(), addr, ""); !errdefs.IsInvalidArgument(err) {
			t.Errorf("the address %q: got error %v, want an invalid argument", addr, err)
		}
	}
	cancelled, cancel := context.WithCancel(m1.ctx())
	cancel()
	if err := m1.Listen(cancelled, m1.otherPort(), ""); err == nil {
		t.Error("a canceled request has moved the manager")
	}
	m1.wantAddress([]*machine{m1}, m1.addr)
	m1.restart()
	m1.wantAddress([]*machine{m1}, m1.addr)
	newMachine(t, "w2").join(m1, worker)
}
