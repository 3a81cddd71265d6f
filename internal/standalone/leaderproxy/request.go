package leaderproxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skep/skep/internal/docker/rawstream"
)

const (
	// forwardedBy names the manager that forwarded a request. A forwarded request is never forwarded
	// again; this prevents loops between managers that each believe the other is primary.
	forwardedBy = "Skep-Forwarded-By"
	// notPrimary is set on error responses of a manager that has not handled the request.
	notPrimary = "Skep-Not-Primary"
	// maxBuffered is the size in bytes up to which the body of an upgrade request is buffered for
	// retries. Bodies that start an exec are much smaller.
	maxBuffered = 64 << 10
)

// request is an API request with the state needed to forward and retry it.
type request struct {
	r        *http.Request
	upgrade  bool // the connection becomes a raw stream
	body     *trackedBody
	buffered []byte // body of an upgrade request; body is nil then
}

func newRequest(r *http.Request) *request {
	// A copy, because the server checks the body of its own request for unread data.
	r = r.WithContext(r.Context())
	j := &request{r: r, upgrade: isUpgrade(r)}
	if r.ContentLength == 0 || r.Body == nil {
		r.Body = http.NoBody
		return j
	}
	j.body = &trackedBody{ReadCloser: r.Body}
	r.Body = j.body
	return j
}

// isUpgrade also recognizes old clients, which attach without an upgrade header.
func isUpgrade(r *http.Request) bool {
	return rawstream.Requested(r, withoutVersion(r.URL.Path))
}

// ended returns a context that is done when the client has disconnected or this manager stops. For
// upgrades the request's own context is unsuitable: it ends with the client's input, while the
// client may still read.
func (j *request) ended() context.Context {
	if j.upgrade {
		return rawstream.StopOf(j.r)
	}
	return j.r.Context()
}

// isWrite reports whether the request may change something.
func (j *request) isWrite() bool {
	return j.upgrade || j.r.Method != http.MethodGet && j.r.Method != http.MethodHead
}

// servableByAny reports whether every manager can serve the request: it reads the state of engines,
// not of something that a particular manager has started. Requests forwarded by another manager are
// excluded.
func (j *request) servableByAny() bool {
	return !j.isWrite() && !j.forwarded() && !strings.HasPrefix(withoutVersion(j.r.URL.Path), "/exec/")
}

// unread reports whether a create request had no effect because its body has not been read.
func (j *request) unread() bool {
	return j.body != nil && !j.body.read.Load() && !j.upgrade && j.r.Method == http.MethodPost && strings.HasSuffix(j.r.URL.Path, "/create")
}

func (j *request) forwarded() bool { return len(j.r.Header.Values(forwardedBy)) > 0 }

// unsentError means that the request was not handled and can be retried safely.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// canRepeat reports whether the request can be retried after err. Reads can be retried even if they
// were received; writes only if they were not handled.
func (j *request) canRepeat(err error) bool {
	if j.body != nil && j.body.read.Load() || j.ended().Err() != nil || errors.Is(err, errStopping) {
		return false
	}
	if _, stranger := errors.AsType[*tls.CertificateVerificationError](err); stranger {
		return false // a retry would get the same certificate
	}
	if isUnsent(err) {
		return true
	}
	return !j.isWrite()
}

// bufferBody buffers the short body of an upgrade request, so that it can be sent again. Other
// bodies are read only when the primary requests them.
func (j *request) bufferBody() error {
	if !j.upgrade || j.body == nil || j.r.ContentLength < 0 || j.r.ContentLength > maxBuffered {
		return nil
	}
	kept, err := io.ReadAll(j.body)
	if err != nil {
		return err
	}
	j.buffered, j.body = kept, nil
	j.r.Body = io.NopCloser(bytes.NewReader(kept))
	return nil
}

// attemptBody returns the request body for one attempt.
func (j *request) attemptBody() io.ReadCloser {
	switch {
	case j.buffered != nil:
		return io.NopCloser(bytes.NewReader(j.buffered))
	case j.body != nil:
		return &singleUseBody{of: j.body}
	default:
		return http.NoBody
	}
}

// trackedBody is a request body that records whether anything was read from it.
type trackedBody struct {
	io.ReadCloser
	read atomic.Bool
}

func (b *trackedBody) Read(p []byte) (int, error) {
	b.read.Store(true)
	return b.ReadCloser.Read(p)
}

// singleUseBody is the body for one attempt. Close leaves the underlying body open but prevents
// further reads, so that trackedBody.read is final. It does not wait for a pending read, since the
// client may be slow.
type singleUseBody struct {
	of   *trackedBody
	mu   sync.Mutex
	done bool // guarded by mu
}

func (b *singleUseBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	if b.done {
		b.mu.Unlock()
		return 0, http.ErrBodyReadAfterClose
	}
	b.of.read.Store(true)
	b.mu.Unlock()
	return b.of.Read(p)
}

func (b *singleUseBody) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.done = true
	return nil
}
