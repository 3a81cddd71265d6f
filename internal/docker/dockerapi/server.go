package dockerapi

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/docker/heartbeat"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	readHeaderTimeout = time.Minute
	idleTimeout       = 5 * time.Minute
	maxHeader         = 1 << 20 // bytes; registry credentials are sent in headers
	defaultGrace      = 10 * time.Second
)

// Server serves one handler on any number of listeners. The handler can be replaced while
// the server runs: requests in progress keep the one they started with.
type Server struct {
	// Grace is how long requests in progress may continue after Serve's context is
	// canceled. It must be set before Serve is called. GET requests, which include logs
	// and events, and raw streams are canceled after a fifth of it.
	Grace time.Duration
	// MaxConnections limits the open connections that have heartbeats or are not hijacked; further ones are closed at
	// once. It must be set before Serve is called. Zero means no limit.
	MaxConnections int64
	// Multiplexes also accepts HTTP/2 on connections without TLS. It must be set before Serve is called.
	Multiplexes bool

	connections atomic.Int64
	handler     atomic.Pointer[http.Handler]
	logger      *slog.Logger
	serving     wake.Counter
}

// NewServer returns a server for h.
func NewServer(h http.Handler, logger *slog.Logger) *Server {
	s := &Server{Grace: defaultGrace, logger: logger}
	s.Swap(h)
	return s
}

// Swap replaces the handler for new requests.
func (s *Server) Swap(h http.Handler) { s.handler.Store(&h) }

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.serving.Add()
	defer s.serving.Done()
	if conn, ok := connectionOf(r).conn.(*upgradedConn); ok {
		r.TLS = conn.upgrade.TLS
	} else if r.Header.Get("Upgrade") == heartbeat.Protocol {
		s.serveHeartbeats(w, r)
		return
	}
	r = beginRequest(r)
	if r.Method == http.MethodGet {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(rawstream.StopOf(r), cancel)()
		r = r.WithContext(ctx)
	}
	if s.Multiplexes && r.ProtoMajor == 2 {
		w = smallFrames{w}
	}
	(*s.handler.Load()).ServeHTTP(w, r)
}

// Serve serves on all listeners until ctx is canceled or a listener fails. It then waits
// for requests in progress, for at most Grace, and closes all listeners and connections.
func (s *Server) Serve(ctx context.Context, listeners ...net.Listener) error {
	// Two contexts: streaming is canceled soon after the server stops, base only when the
	// grace period is over.
	base, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	streaming, cancel := context.WithCancel(base)
	defer cancel()
	server := &http.Server{
		Handler: s, ReadHeaderTimeout: readHeaderTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		BaseContext: func(net.Listener) context.Context { return rawstream.WithStop(base, streaming) },
		ConnContext: withConnection,
		ConnState:   s.countConnection,
		ErrorLog:    slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
	if s.Multiplexes {
		server.Protocols = new(http.Protocols)
		server.Protocols.SetHTTP1(true)
		server.Protocols.SetUnencryptedHTTP2(true)
	}
	errs := make(chan error, len(listeners))
	var wg sync.WaitGroup
	for _, l := range listeners {
		wg.Go(func() {
			if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				errs <- err
			}
		})
	}
	var err error
	select {
	case <-ctx.Done():
	case err = <-errs:
	}
	grace, stop := context.WithTimeout(context.WithoutCancel(ctx), s.Grace)
	defer stop()
	// Without this, events and logs would always use up the grace period.
	streams := time.AfterFunc(s.Grace/5, cancel)
	defer streams.Stop()
	if serr := server.Shutdown(grace); serr != nil {
		server.Close()
	}
	wg.Wait()
	// http.Server does not wait for hijacked connections.
	if !s.serving.Wait(grace) {
		end()
		last, stop := context.WithTimeout(context.WithoutCancel(ctx), streamGrace)
		defer stop()
		if !s.serving.Wait(last) {
			s.logger.Warn("stopped with requests under way", "waited", s.Grace)
		}
	}
	return err
}

// countConnection enforces MaxConnections.
func (s *Server) countConnection(conn net.Conn, state http.ConnState) {
	if _, ok := conn.(*upgradedConn); ok {
		return // serveHeartbeats counts it, because its wire stays open after Close
	}
	switch state {
	case http.StateNew:
		if open := s.connections.Add(1); s.MaxConnections > 0 && open > s.MaxConnections {
			_ = conn.Close()
		}
	case http.StateClosed, http.StateHijacked:
		s.connections.Add(-1)
	case http.StateActive, http.StateIdle:
	}
}

// streamGrace is how long streams have to end after the grace period, when they are
// canceled.
const streamGrace = time.Second
