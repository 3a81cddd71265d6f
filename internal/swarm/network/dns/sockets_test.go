package dns

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/miekg/dns"
)

func TestServeConn_closesIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		began := time.Now()
		go func() {
			defer theirs.Close()
			time.Sleep(idleTimeout - 1)
			_ = writeFramed(theirs, packed(t, question("web.", wire.TypeA)))
			if reply, err := readFramed(theirs, maxQuery); err != nil || len(data(unpacked(t, reply))) != 1 {
				t.Errorf("got %x, %v", reply, err)
			}
			_, _ = theirs.Write([]byte{0}) // half a length, and then nothing
			_, _ = theirs.Read(make([]byte, 1))
		}()
		p := &servedClient{Client: Client{Names: fixedNames{"web": many(1)}}}
		p.serveConn(t.Context(), ours)
		if took := time.Since(began); took != 2*idleTimeout-1 {
			t.Errorf("the idle connection was closed after %v, want %v", took, 2*idleTimeout-1)
		}
	})
}

func TestServeConn_closesTheConnectionOnLargeQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		go func() { _, _ = theirs.Write([]byte{0xff, 0xff}) }()
		new(servedClient).serveConn(t.Context(), ours)
		if _, err := theirs.Write([]byte{0}); err == nil {
			t.Error("the connection is still open")
		}
	})
}

// faulty fails a few times before it is closed.
type faulty int

func (f *faulty) fail() error {
	if *f--; *f < 0 {
		return net.ErrClosed
	}
	return errors.New("no descriptors")
}

type faultyUDP struct {
	net.PacketConn
	faulty
}

func (f *faultyUDP) ReadFrom([]byte) (int, net.Addr, error) { return 0, nil, f.fail() }

type faultyTCP struct {
	net.Listener
	faulty
}

func (f *faultyTCP) Accept() (net.Conn, error) { return nil, f.fail() }

func TestServe_survivesTemporarySocketErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p := &servedClient{log: slog.New(slog.DiscardHandler)}
		p.UDP, p.TCP = &faultyUDP{faulty: 3}, &faultyTCP{faulty: 2}
		if err := errors.Join(p.serveUDP(t.Context()), p.serveTCP(t.Context())); !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("the server gave up after %v, want 5s", took)
		}
	})
}

func TestDroppedQueries_areLoggedOnceAMinute(t *testing.T) {
	var l droppedQueries
	now := time.Now()
	for i, want := range []int{1, 0, 0, 3} {
		if i == 3 {
			now = now.Add(time.Minute)
		}
		if got := l.add(now); got != want {
			t.Errorf("dropped query %d: add returned %d, want %d", i, got, want)
		}
	}
}
