package manager

import (
	"context"
	"net"
	"time"
)

// listenTCP listens for other nodes. Streams of their engines have no heartbeats, so TCP has to notice a node that is
// gone or has a new address. By default that takes over two minutes, during which a database waits for a volume move
// that cannot end. With these settings it takes 25 seconds, as for gRPC.
func listenTCP(addr string) (net.Listener, error) {
	probes := net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 3 * time.Second, Count: 5}
	return (&net.ListenConfig{KeepAliveConfig: probes}).Listen(context.Background(), "tcp", addr)
}
