package leaderproxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/rawstream"
)

const (
	dialTimeout = 5 * time.Second
	// idleTimeout is shorter than that of the primary's API server, so that the server does not
	// close a connection on which a request has just been sent.
	idleTimeout = 90 * time.Second
	maxIdle     = 64
	maxHead     = 1 << 20 // bytes of a response header
	// continueTimeout is how long the primary may take until it reads the body.
	continueTimeout = time.Minute
)

func (h *Handler) newTransport() *http.Transport {
	return &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return h.dial(ctx, address) },
		MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTimeout,
		MaxResponseHeaderBytes: maxHead, ExpectContinueTimeout: continueTimeout,
		DisableCompression: true, // responses are forwarded unchanged
	}
}

// dial connects to another manager. After an error, no request was sent.
func (h *Handler) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := h.cfg.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, unsentError{err}
	}
	return conn, nil
}

func isUnsent(err error) bool {
	_, unsent := errors.AsType[unsentError](err)
	return unsent
}

// outgoing returns the request to send to the primary.
func (h *Handler) outgoing(ctx context.Context, j *request, p *peer) *http.Request {
	u := *j.r.URL
	u.Scheme, u.Host, u.User = "http", p.address, nil // Dial adds TLS if configured
	out := &http.Request{
		Method: j.r.Method, URL: &u, Host: j.r.Host, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: rawstream.EndToEnd(j.r.Header), Body: j.attemptBody(), ContentLength: j.r.ContentLength,
	}
	if _, ok := out.Header["User-Agent"]; !ok {
		out.Header["User-Agent"] = []string{""} // do not add Go's default
	}
	out.Header.Set(forwardedBy, h.cfg.Advertise)
	return out.WithContext(ctx)
}

// forward sends an ordinary request to the primary and copies the response. It returns an error only
// if nothing was written to w.
func (h *Handler) forward(w http.ResponseWriter, j *request, p *peer) error {
	ctx, cancel := context.WithCancelCause(j.r.Context())
	defer cancel(nil)
	defer context.AfterFunc(p.ctx, func() { cancel(context.Cause(p.ctx)) })()
	out := h.outgoing(ctx, j, p)
	defer out.Body.Close()
	if j.body != nil {
		// The primary reads the body only when it handles the request. Until then the request can be
		// sent to another manager.
		out.Header.Set("Expect", "100-continue")
	}
	answered := h.cancelOnNewPrimary(ctx, cancel, j, p)
	resp, err := h.transport.RoundTrip(out)
	answered()
	if err != nil {
		switch {
		case p.ctx.Err() != nil:
			return context.Cause(p.ctx)
		case errors.Is(context.Cause(ctx), errReplaced):
			out.Body.Close() // final: unread does not change after this
			if j.unread() {
				return unsentError{errReplaced}
			}
			return errReplaced
		}
		return err
	}
	defer resp.Body.Close()
	if err := responseError(resp); err != nil {
		return err
	}
	rawstream.Relay(w, resp)
	return nil
}

// errReplaced ends the wait for the response of a manager that is no longer the primary. The request
// can then go to the new primary if it is safe to repeat.
var errReplaced = errors.New("another manager has become the primary")

// cancelOnNewPrimary cancels a repeatable request when another manager becomes the primary before
// the response has arrived. Otherwise a manager that hangs would block it. The caller must call stop
// when the response has arrived.
func (h *Handler) cancelOnNewPrimary(ctx context.Context, cancel context.CancelCauseFunc, j *request, p *peer) (stop func()) {
	if j.isWrite() && !j.unread() {
		return func() {}
	}
	done, end := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			changed := h.cfg.Election.Changed()
			if address, known := h.cfg.Election.Primary(); known && address != p.address {
				if !j.isWrite() || j.unread() {
					cancel(errReplaced)
				}
				return
			}
			select {
			case <-done.Done():
				return
			case <-changed:
			}
		}
	})
	return func() { end(); watching.Wait() }
}

// responseError returns an error if the response means that the manager is not the primary.
func responseError(resp *http.Response) error {
	switch {
	case resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get(notPrimary) != "":
		return unsentError{errors.New("it is not the primary")}
	case resp.StatusCode < http.StatusOK:
		return errors.New("it answered " + resp.Status + " to a request without an upgrade")
	}
	return nil
}
