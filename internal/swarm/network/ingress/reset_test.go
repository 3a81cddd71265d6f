package ingress_test

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/swarm/network/ingress"
)

// forEachSide runs a test twice on a forwarded connection: with the client as one side, and with the task.
func forEachSide(t *testing.T, test func(t *testing.T, one, other *net.TCPConn)) {
	for _, side := range []string{"client", "task"} {
		t.Run(side, func(t *testing.T) {
			i, _ := start(t, ingress.Config{})
			l := server(t)
			i.AddTask(task("a", tcp, l.Addr()))
			one := dial(t, i, tcp).(*net.TCPConn)
			other := accept(t, l)
			if side == "task" {
				one, other = other, one
			}
			write(t, one, "begin")
			expectRead(t, other, "begin")
			test(t, one, other)
		})
	}
}

func reset(t *testing.T, c *net.TCPConn) {
	t.Helper()
	must(t, c.SetLinger(0))
	must(t, c.Close())
}

func expectReset(t *testing.T, c io.Reader) {
	t.Helper()
	if rest, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("read %q, %v; want a reset", rest, err)
	}
}

func TestTCP_forwardsAResetAfterTheDataBeforeIt(t *testing.T) {
	forEachSide(t, func(t *testing.T, one, other *net.TCPConn) {
		write(t, one, "half")
		reset(t, one)
		expectRead(t, other, "half")
		expectReset(t, other)
	})
}

func TestTCP_forwardsAResetToASideThatHasFinishedSending(t *testing.T) {
	forEachSide(t, func(t *testing.T, one, other *net.TCPConn) {
		must(t, other.CloseWrite())
		expectEOF(t, one)
		reset(t, one)
		expectReset(t, other)
	})
}

// The forwarder's write may get the error instead of its read.
func TestTCP_forwardsAResetToASideThatIsSending(t *testing.T) {
	forEachSide(t, func(t *testing.T, one, other *net.TCPConn) {
		sent := make(chan error, 1)
		go func() {
			var err error
			for data := make([]byte, 64<<10); err == nil; {
				_, err = other.Write(data)
			}
			sent <- err
		}()
		_, err := io.CopyN(io.Discard, one, 1<<20)
		must(t, err)
		reset(t, one)
		// After an EOF, the error is EPIPE.
		if err := <-sent; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("got %v, want a reset", err)
		}
	})
}

func TestTCP_deliversAllDataBeforeAnOrderlyClose(t *testing.T) {
	forEachSide(t, func(t *testing.T, one, other *net.TCPConn) {
		const size = 8 << 20 // more than the sockets buffer
		must(t, other.CloseWrite())
		expectEOF(t, one)
		sent := make(chan error, 1)
		go func() {
			_, err := one.Write(make([]byte, size))
			sent <- errors.Join(err, one.Close())
		}()
		if n, err := io.Copy(io.Discard, other); n != size || err != nil {
			t.Errorf("read %d bytes, %v; want %d and EOF", n, err, size)
		}
		must(t, <-sent)
	})
}
