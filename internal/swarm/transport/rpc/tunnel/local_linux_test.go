package tunnel_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
)

func TestDialLocal_namesTheManagerAndCarriesAnAnswerAfterTheEndOfInput(t *testing.T) {
	listener := tunnel.NewListener(tunnel.ListenerConfig{})
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			input, _ := io.ReadAll(conn) // the answer shows what is missing
			fmt.Fprintf(conn, "%s from %s", input, conn.RemoteAddr())
		}
	}()
	conn, err := listener.DialLocal(t.Context(), "m1")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "input")
	if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(conn); err != nil || string(got) != "input from m1" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestDialLocal_endsWithItsContextOrTheListener(t *testing.T) {
	listener := tunnel.NewListener(tunnel.ListenerConfig{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := listener.DialLocal(ctx, "m1"); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
	_ = listener.Close()
	if _, err := listener.DialLocal(t.Context(), "m1"); !errors.Is(err, net.ErrClosed) {
		t.Errorf("with a closed listener: %v", err)
	}
}
