package oneapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/relay"
	"github.com/skep/skep/internal/lab"
)

// compareForward measures a download from a task on the worker: at its published port, through a relay, and through
// skep forward. The client and the near ends of both run in the LAN, and skep forward uses the manager's unix socket.
func (b *bench) compareForward(ctx context.Context, s *labswarm.Swarm) error {
	manager, worker := s.Nodes[0], s.Nodes[1]
	published, far := worker.At(8080), worker.At(2401).String()
	relayed, forwarded := netip.MustParseAddrPort("127.0.0.1:8081"), netip.MustParseAddrPort("127.0.0.1:8082")
	_, err := s.Docker(ctx, "service", "create", "--quiet", "--no-resolve-image", "--name", "web", "--constraint",
		"node.hostname=="+worker.Name, "--publish", "mode=host,published=8080,target=80", image, "tiny", "serve")
	if err != nil {
		return err
	}
	if err := s.StartServer(ctx, worker, "relay", far, relay.Plain+published.String()); err != nil {
		return err
	}
	for line, command := range map[string][]string{
		"serving":    {b.Self, "relay", relay.Plain + relayed.String(), far},
		"Forwarding": {b.Skep, "forward", "-H", manager.API.DaemonHost(), "web", "8082:80"},
	} {
		server, err := s.StartDaemon(lab.Hub, command[0], command[1:]...)
		if err == nil {
			_, err = server.AwaitLine(ctx, line)
		}
		if err != nil {
			return err
		}
	}
	took := map[netip.AddrPort][]time.Duration{}
	for range b.runs {
		for _, address := range []netip.AddrPort{published, relayed, forwarded} {
			began := time.Now()
			if err := b.download(ctx, s.Lab, address); err != nil {
				return err
			}
			took[address] = append(took[address], time.Since(began))
		}
	}
	speed := func(address netip.AddrPort) float64 { return rate(b.bytes(), figures.Median(took[address])) }
	fmt.Println()
	figures.NewTable(os.Stdout, "", "the published port", "through a bare TLS relay", "through skep forward").
		Rowf("a download | %.0f MB/s | %.0f MB/s | %.0f MB/s", speed(published), speed(relayed), speed(forwarded))
	return nil
}

func (b *bench) download(ctx context.Context, l *lab.Lab, from netip.AddrPort) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://web/large/%d", b.bytes()), http.NoBody)
	if err != nil {
		return err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return l.Dial(ctx, from) }
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.CopyN(io.Discard, resp.Body, b.bytes())
	return err
}
