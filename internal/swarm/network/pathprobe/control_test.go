package pathprobe

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestProbeManager_givesUpOnASilentPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		began := time.Now()
		p := ProbeManager(t.Context(), silent, "id", "[2001:db8::1]:2377")
		want := Path{Kind: Control, PeerID: "id", Address: "2001:db8::1", Port: 2377, Sent: 1}
		if p != want || p.State() != Dead || time.Since(began) != Timeout {
			t.Errorf("got %+v after %s", p, time.Since(began))
		}
	})
}
