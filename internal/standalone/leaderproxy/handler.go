package leaderproxy

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

// Election reports which manager is the primary. Call Changed before the other methods; its channel
// is closed when their results may have changed.
type Election interface {
	IsPrimary() bool
	Primary() (address string, ok bool)
	Changed() <-chan struct{}
}

// Config configures a Handler.
type Config struct {
	Election Election
	// Local serves requests on this manager: all of them while it is the primary, otherwise only a
	// few.
	Local http.Handler
	// Advertise is this manager's address, by which the primary identifies it.
	Advertise string
	// Wait is how long a request waits for a reachable primary; 0 means DefaultWait. It should be
	// longer than a failover.
	Wait time.Duration
	// Ping is the interval of health checks for former primaries that still handle forwarded
	// requests; 0 means DefaultPing.
	Ping time.Duration
	// Writing, if set, marks the context of write requests that are served locally. Code that sends
	// them to engines can then check the lease again: a manager may lose it while it handles a
	// request.
	Writing func(context.Context) context.Context
	// Dial connects to other managers, with TLS if they use it; nil means plain TCP.
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Logger *slog.Logger // nil discards
}

const (
	// DefaultWait covers a failover with a TTL of 20 s.
	DefaultWait = 30 * time.Second
	// maxWaiting is the number of requests that may wait for a primary; further ones fail at once.
	maxWaiting = 1024
	// retryDelay is the delay before the next attempt with the same primary.
	retryDelay = 250 * time.Millisecond
)

// Handler serves requests locally or forwards them to the primary. Run owns the connections to other
// managers.
type Handler struct {
	cfg       Config
	transport *http.Transport
	waiting   chan struct{} // semaphore of waiting requests

	stop   context.Context // done when Run has ended
	cancel context.CancelCauseFunc

	// primaryKnown is set once a primary has been known. Before that, a manager that has just
	// started may not be connected to the engines yet and serves no reads.
	primaryKnown atomic.Bool

	mu      sync.Mutex
	peers   map[string]*peer // with forwarded requests, by address; guarded by mu
	stopped bool             // no more requests are forwarded; guarded by mu
	writes  wake.Counter     // write requests in progress
	streams sync.WaitGroup   // forwarded requests; added to under mu
}

var errStopping = errors.New("this manager is stopping; use another one")

// New returns a handler. Run monitors and closes its connections.
func New(cfg Config) *Handler {
	if cfg.Wait <= 0 {
		cfg.Wait = DefaultWait
	}
	if cfg.Ping <= 0 {
		cfg.Ping = DefaultPing
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Dial == nil {
		cfg.Dial = new(net.Dialer).DialContext
	}
	h := &Handler{cfg: cfg, waiting: make(chan struct{}, maxWaiting), peers: map[string]*peer{}}
	h.stop, h.cancel = context.WithCancelCause(context.Background())
	h.transport = h.newTransport()
	return h
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case servedLocally(r):
		h.cfg.Local.ServeHTTP(w, r)
	case h.cfg.Election.IsPrimary():
		h.serveLocal(w, r)
	default:
		h.serveOrForward(w, newRequest(r))
	}
}

// serveLocal serves the request as the primary.
func (h *Handler) serveLocal(w http.ResponseWriter, r *http.Request) {
	// Internal header: not for engines.
	r.Header.Del(forwardedBy)
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		// Waiting for a container changes nothing, and may take arbitrarily long.
		if r.Method != http.MethodPost || !strings.HasSuffix(r.URL.Path, "/wait") {
			h.writes.Add()
			defer h.writes.Done()
		}
		if h.cfg.Writing != nil {
			r = r.WithContext(h.cfg.Writing(r.Context()))
		}
	}
	h.cfg.Local.ServeHTTP(w, r)
}

// serveOrForward finds the primary, across any number of elections, and forwards the request, or
// serves it if this manager becomes the primary. While no primary is reachable, reads are served
// locally, since every manager has the state of the engines.
func (h *Handler) serveOrForward(w http.ResponseWriter, j *request) {
	if err := j.bufferBody(); err != nil {
		writeError(w, http.StatusBadRequest, "cannot read the request body: "+err.Error())
		return
	}
	deadline := time.NewTimer(h.cfg.Wait)
	defer deadline.Stop()
	var last failure
	for waiting := false; ; waiting = true {
		changed := h.cfg.Election.Changed()
		if h.cfg.Election.IsPrimary() {
			h.serveLocal(w, j.r)
			return
		}
		var pause <-chan time.Time
		reachable := false
		if address, known := h.cfg.Election.Primary(); known {
			h.primaryKnown.Store(true)
			if j.forwarded() {
				h.writeNotPrimary(w, j, address)
				return
			}
			err := h.tryForward(w, j, address)
			if err == nil {
				return
			}
			last, pause = failure{err, address}, time.After(retryDelay)
			reachable = !isUnsent(err)
		} else if j.forwarded() && !j.isWrite() {
			h.writeNotPrimary(w, j, "unknown") // the forwarding manager can serve it as well
			return
		}
		if !reachable && h.primaryKnown.Load() && j.servableByAny() {
			h.cfg.Local.ServeHTTP(w, j.r)
			return
		}
		if !waiting {
			select {
			case h.waiting <- struct{}{}:
				defer func() { <-h.waiting }()
			default:
				writeError(w, http.StatusServiceUnavailable, "too many requests are waiting for a primary cluster manager; try again later")
				return
			}
		}
		select {
		case <-changed:
		case <-pause:
		case <-j.ended().Done():
			h.writeEnded(w, j)
			return
		case <-h.stop.Done():
			writeError(w, http.StatusServiceUnavailable, errStopping.Error())
			return
		case <-deadline.C:
			h.writeTimeout(w, j, last)
			return
		}
	}
}

// failure is a failed attempt to forward a request.
type failure struct {
	err     error
	address string
}

// tryForward forwards the request to one manager. It returns an error only if the request can be
// retried; otherwise the response has been written.
func (h *Handler) tryForward(w http.ResponseWriter, j *request, address string) error {
	p, err := h.acquirePeer(address)
	if err != nil {
		writeError(w, http.StatusServiceUnavailable, err.Error())
		return nil
	}
	defer h.releasePeer(p)
	if j.upgrade {
		err = h.forwardStream(w, j, p)
	} else {
		err = h.forward(w, j, p)
	}
	if err == nil || j.canRepeat(err) {
		return err
	}
	h.cfg.Logger.Warn("request not forwarded", "method", j.r.Method, "path", j.r.URL.Path, "primary", address, "err", err)
	h.writeFailure(w, j, failure{err, address})
	return nil
}

// Run monitors forwarded requests until ctx is done, then cancels them and waits for them to end. It
// must be called once; without it, requests to a manager that hangs would never end.
func (h *Handler) Run(ctx context.Context) error {
	var meeting sync.WaitGroup
	meeting.Go(func() { h.awaitFirstPrimary(ctx) })
	h.checkFormerPrimaries(ctx)
	meeting.Wait()
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()
	h.cancel(errStopping)
	h.streams.Wait()
	h.transport.CloseIdleConnections()
	return nil
}

// awaitFirstPrimary sets primaryKnown when a primary is first known.
func (h *Handler) awaitFirstPrimary(ctx context.Context) {
	for {
		changed := h.cfg.Election.Changed()
		if _, known := h.cfg.Election.Primary(); known || h.cfg.Election.IsPrimary() {
			h.primaryKnown.Store(true)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// WaitForWrites blocks until no write request is in progress on this manager, or ctx is done. A
// primary calls it before it steps down, so that accepted requests complete.
func (h *Handler) WaitForWrites(ctx context.Context) { h.writes.Wait(ctx) }
