//go:build linux

package storetest

import (
	"net"
	"sync"
	"testing"
)

// Relay is a TCP proxy in front of a server that can simulate network failures: it can drop all data
// without closing connections, like an unplugged cable, or close all connections and refuse new
// ones, like a firewall.
type Relay struct {
	listener net.Listener
	to       string
	running  sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	cut    bool
	refuse bool
	conns  map[net.Conn]bool // to clients and to the server
}

// StartRelay starts a relay that ends with the test.
func StartRelay(t *testing.T, to string) *Relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return StartRelayAt(t, l, to)
}

// StartRelayAt starts a relay on an existing listener, which it closes.
func StartRelayAt(t *testing.T, l net.Listener, to string) *Relay {
	r := &Relay{listener: l, to: to, conns: make(map[net.Conn]bool)}
	r.running.Go(r.accept)
	t.Cleanup(r.close)
	return r
}

// Address returns the address for clients.
func (r *Relay) Address() string { return r.listener.Addr().String() }

func (r *Relay) accept() {
	for {
		from, err := r.listener.Accept()
		if err != nil {
			return
		}
		switch passes, refused := r.register(from); {
		case refused:
			r.closeConns(from)
			continue
		case !passes:
			continue // accepted and then ignored
		}
		to, err := net.Dial("tcp", r.to)
		if err != nil {
			r.closeConns(from)
			continue
		}
		_, _ = r.register(to)
		r.running.Go(func() { r.copy(from, to) })
		r.running.Go(func() { r.copy(to, from) })
	}
}

// register adds a connection, and reports how to treat its data.
func (r *Relay) register(c net.Conn) (forwards, refused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns[c] = true
	return !r.cut, r.refuse
}

func (r *Relay) closeConns(conns ...net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
		delete(r.conns, c)
	}
}

// Open returns the number of connections on both sides.
func (r *Relay) Open() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.conns)
}

func (r *Relay) copy(to, from net.Conn) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if r.isCut() {
			return // permanently: the lost data cannot be resent
		}
		if err == nil {
			_, err = to.Write(buf[:n])
		}
		if err != nil {
			r.closeConns(to, from)
			return
		}
	}
}

func (r *Relay) isCut() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cut
}

// Blackhole drops all data and closes nothing.
func (r *Relay) Blackhole() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = true
}

// Reject closes all connections and refuses new ones.
func (r *Relay) Reject() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refuse = true
	for c := range r.conns {
		_ = c.Close()
	}
}

// Repair forwards new connections. Connections that were cut stay unusable.
func (r *Relay) Repair() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut, r.refuse = false, false
}

func (r *Relay) close() {
	_ = r.listener.Close()
	r.mu.Lock()
	for c := range r.conns {
		_ = c.Close()
	}
	r.mu.Unlock()
	r.running.Wait()
}
