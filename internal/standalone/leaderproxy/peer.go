package leaderproxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"syscall"
	"time"
)

const (
	// DefaultPing is the interval of health checks for a former primary. While it responds, it may
	// finish the requests that it has started.
	DefaultPing = 5 * time.Second
	// maxFailedPings is the number of consecutive failed checks after which its requests are
	// cancelled.
	maxFailedPings = 3
)

// errUnresponsive ends requests to a former primary that does not respond.
var errUnresponsive = errors.New("the manager is no longer the primary and has stopped responding")

// peer is another manager to which requests have been forwarded.
type peer struct {
	address string
	ctx     context.Context // done when its requests must end
	cancel  context.CancelCauseFunc
	// requests is guarded by the handler's mu; only watch uses failedPings.
	requests, failedPings int
}

// acquirePeer counts a request to a manager.
func (h *Handler) acquirePeer(address string) (*peer, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return nil, errStopping
	}
	p, ok := h.peers[address]
	if !ok {
		p = &peer{address: address}
		p.ctx, p.cancel = context.WithCancelCause(h.stop)
		h.peers[address] = p
	}
	p.requests++
	h.streams.Add(1)
	return p, nil
}

func (h *Handler) releasePeer(p *peer) {
	h.mu.Lock()
	p.requests--
	if p.requests == 0 && h.peers[p.address] == p {
		h.removePeer(p)
	}
	h.mu.Unlock()
	h.streams.Done()
}

// removePeer must be called with mu held. Later requests to the same address get a new peer.
func (h *Handler) removePeer(p *peer) {
	delete(h.peers, p.address)
	if p.requests == 0 {
		p.cancel(nil)
	}
}

// checkFormerPrimaries cancels requests to former primaries that do not respond: connections to a
// manager that hangs, or whose network is down, would never end by themselves.
func (h *Handler) checkFormerPrimaries(ctx context.Context) {
	ticker := time.NewTicker(h.cfg.Ping)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		var wg sync.WaitGroup
		for _, p := range h.formerPrimaries() {
			wg.Go(func() {
				if h.isAlive(ctx, p) {
					p.failedPings = 0
				} else if p.failedPings++; p.failedPings >= maxFailedPings {
					h.cancelRequests(p)
				}
			})
		}
		wg.Wait()
	}
}

// formerPrimaries returns the peers that are no longer the primary.
func (h *Handler) formerPrimaries() []*peer {
	leader, known := h.cfg.Election.Primary()
	if !known {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []*peer
	for address, p := range h.peers {
		if address != leader {
			out = append(out, p)
		}
	}
	return out
}

// isAlive pings a manager. A refused connection counts as alive: the machine is up, so it also
// closes broken connections, and a manager that shuts down gracefully accepts no new ones while it
// finishes requests.
func (h *Handler) isAlive(ctx context.Context, p *peer) bool {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.Ping)
	defer cancel()
	u := url.URL{Scheme: "http", Host: p.address, Path: "/_ping"}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return true
	}
	// A new connection, because an idle one may be broken.
	req.Close = true
	resp, err := h.transport.RoundTrip(req)
	if err != nil {
		return errors.Is(err, syscall.ECONNREFUSED)
	}
	resp.Body.Close()
	return true
}

func (h *Handler) cancelRequests(p *peer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.peers[p.address] == p {
		h.removePeer(p)
	}
	p.cancel(fmt.Errorf("%w, %d times in a row", errUnresponsive, p.failedPings))
}
