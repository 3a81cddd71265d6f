package manager

import (
	"context"
	"errors"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

// freeAddr returns an address of this machine that was free just now.
func freeAddr(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func accepts(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

func TestMove_servesAtBothAddressesUntilItIsConfirmed(t *testing.T) {
	m := found(t, catest.Root(t))
	old, next := *m.bound.Load(), freeAddr(t)
	address := func() string { return m.Members()["first"].GetAddr() }

	refused := errors.New("the engine cannot reach it")
	err := m.Move(t.Context(), next, next, func(context.Context) error {
		if !accepts(old) || !accepts(next) || address() != next {
			t.Errorf("before it is confirmed, the manager is at %s", address())
		}
		return refused
	})
	if !errors.Is(err, refused) || address() != old || !accepts(old) || accepts(next) {
		t.Errorf("after a failure, Move returns %v and the manager is at %s, want %s", err, address(), old)
	}

	if err := m.Move(t.Context(), next, next, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if address() != next || accepts(old) || !accepts(next) {
		t.Errorf("the manager is at %s, want only %s", address(), next)
	}
}

func TestMove_saysWhoUsesTheAddress(t *testing.T) {
	m := found(t, catest.Root(t))
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	m.servers.Load().listen = *m.bound.Load() // as if the port had been configured
	_, port, _ := net.SplitHostPort(*m.bound.Load())
	for addr, text := range map[string]string{
		other.Addr().String(): "another program uses the address",
		":" + port:            "and cannot listen at :" + port + " at the same time",
	} {
		err := m.Move(t.Context(), addr, addr, nil)
		if !errdefs.IsConflict(err) || !strings.Contains(err.Error(), text) {
			t.Errorf("to %s: Move returns %v, want %q", addr, err, text)
		}
	}
}

func TestListenTemporarily_servesUntilItExpiresOrTheManagerMoves(t *testing.T) {
	m := found(t, catest.Root(t))
	own, other := *m.bound.Load(), freeAddr(t)
	listen := func(duration time.Duration) {
		t.Helper()
		if err := m.ListenTemporarily(other, duration); err != nil {
			t.Fatal(err)
		}
	}
	listen(time.Hour)
	if advertised := m.Members()["first"].GetAddr(); !accepts(own) || !accepts(other) || advertised != own {
		t.Errorf("the manager advertises %s, want %s and connections at %s, too", advertised, own, other)
	}
	listen(0)
	for accepts(other) {
		runtime.Gosched()
	}
	listen(time.Hour)
	if !accepts(other) {
		t.Error("the address is not opened again after it has expired")
	}
	err := m.Move(t.Context(), other, other, func(context.Context) error { return nil })
	if err != nil || !accepts(other) {
		t.Errorf("the manager has not moved to its temporary address: %v", err)
	}
}
