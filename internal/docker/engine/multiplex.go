package engine

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// multiplexed sends the engine client's own requests over one HTTP/2 connection: probes, events and the inventory.
// Through a swarm, each connection costs a TLS handshake. With a connection for each request that has timed out, an
// overloaded manager would spend all its time on handshakes, and never recover.
//
// Requests of users keep connections of their own, so that bulk data delays nothing else.
type multiplexed struct {
	*http.Transport

	mu   sync.Mutex
	conn net.Conn // the latest one; guarded by mu
}

const (
	// A connection is closed if nothing arrives for pingAfter, and then for pingTimeout after a ping.
	pingAfter, pingTimeout = 45 * time.Second, 15 * time.Second
	// maxFrame is the least limit that HTTP/2 allows. Each connection keeps a buffer for its largest frame.
	maxFrame = 16 << 10
	// headerTable has room for no header; 0 would mean the default. Tables fill with paths and dates, and their
	// indexes then take 10 KiB for each connection.
	headerTable = 1
	// streamWindow bounds the unread bytes of one response.
	streamWindow = 1 << 20
)

func (e *Engine) newMultiplexed() *multiplexed {
	m := new(multiplexed)
	m.Transport = &http.Transport{
		Protocols: new(http.Protocols), MaxConnsPerHost: 1, DisableCompression: true,
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: pingAfter, PingTimeout: pingTimeout,
			MaxReadFrameSize: maxFrame, MaxReceiveBufferPerStream: streamWindow,
			MaxEncoderHeaderTableSize: headerTable, MaxDecoderHeaderTableSize: headerTable,
		},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := e.dial(ctx)
			m.mu.Lock()
			defer m.mu.Unlock()
			m.conn = conn
			return conn, err
		},
	}
	m.Protocols.SetUnencryptedHTTP2(true) // the tunnel is encrypted
	return m
}

// close ends the connection and its requests. The next request opens a new one.
func (m *multiplexed) close() {
	m.CloseIdleConnections() // which also cancels a dial that no request waits for
	m.mu.Lock()
	conn := m.conn
	m.conn = nil
	m.mu.Unlock()
	if conn != nil {
		_ = conn.Close()
	}
}

// multiplexes reports whether the engine's node accepts HTTP/2.
func (e *Engine) multiplexes() bool { return e.cfg.Multiplexes != nil && e.cfg.Multiplexes() }

// transportFor returns the transport that sends a request.
func (e *Engine) transportFor(r *Request) *http.Transport {
	if r.own && e.multiplexes() {
		return e.multiplexed.Transport
	}
	return e.transport
}
