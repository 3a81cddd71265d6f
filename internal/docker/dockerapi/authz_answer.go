package dockerapi

import (
	"bufio"
	"context"
	"mime"
	"net"
	"net/http"
	"strconv"
)

// authzResponseWriter is a response writer that buffers the response until the plugins have
// authorized it.
//
// Plugins see short responses whole. A response that is flushed while it is written, or
// that is too long to buffer, is a stream: plugins see its status and headers before any
// of it is sent. A hijacked connection has no response to authorize; its request was
// authorized.
type authzResponseWriter struct {
	w          http.ResponseWriter
	authorizer *Authorizer
	question   *authzRequest
	ctx        context.Context // the request's

	status   int
	buffered []byte
	state    responseState
}

type responseState int

const (
	stateBuffering responseState = iota
	stateAllowed                 // allowed by the plugins
	stateDenied                  // denied by a plugin; further writes are dropped
	stateHijacked                // the connection was hijacked
)

var _ http.Hijacker = (*authzResponseWriter)(nil)

func (a *authzResponseWriter) Header() http.Header { return a.w.Header() }

func (a *authzResponseWriter) WriteHeader(status int) {
	switch {
	case status >= 100 && status < 200 && status != http.StatusSwitchingProtocols:
		a.w.WriteHeader(status) // informational, such as 100 Continue; not the final status
	case a.state == stateBuffering && a.status == 0:
		a.status = status
	}
}

func (a *authzResponseWriter) Write(p []byte) (int, error) {
	if a.status == 0 {
		a.status = http.StatusOK
	}
	if a.state == stateBuffering && len(a.buffered)+len(p) > maxBufferedResponse {
		a.authorize(nil)
	}
	switch a.state {
	case stateBuffering:
		a.buffered = append(a.buffered, p...)
		return len(p), nil
	case stateAllowed:
		return a.w.Write(p)
	case stateHijacked:
		return 0, http.ErrHijacked
	default:
		return 0, http.ErrAbortHandler
	}
}

// FlushError starts a stream, unless the response is JSON that is short enough to buffer:
// forwarding flushes those too. Such a response is sent as soon as it is complete,
// without waiting for the handler to return, which may have more work to do.
func (a *authzResponseWriter) FlushError() error {
	if a.state == stateBuffering {
		switch length, short := a.bufferableLength(); {
		case !short:
			a.authorize(nil)
		case int64(len(a.buffered)) < length:
			return nil
		default:
			a.authorize(a.buffered)
		}
	}
	if a.state != stateAllowed {
		return nil
	}
	return http.NewResponseController(a.w).Flush()
}

func (a *authzResponseWriter) Flush() { _ = a.FlushError() }

// bufferableLength returns the length of the response, and whether it is JSON of a known length that
// can be buffered whole.
func (a *authzResponseWriter) bufferableLength() (length int64, ok bool) {
	length, err := strconv.ParseInt(a.Header().Get("Content-Length"), 10, 64)
	return length, err == nil && length <= maxBufferedResponse && a.isJSON()
}

func (a *authzResponseWriter) isJSON() bool {
	kind, _, err := mime.ParseMediaType(a.Header().Get("Content-Type"))
	return err == nil && kind == "application/json"
}

// Hijack takes over the connection. This was authorized with the request.
func (a *authzResponseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if a.state != stateBuffering {
		return nil, nil, http.ErrHijacked
	}
	conn, rw, err := http.NewResponseController(a.w).Hijack()
	if err == nil {
		a.state = stateHijacked
	}
	return conn, rw, err
}

// Unwrap gives http.ResponseController access to the underlying writer, for deadlines.
func (a *authzResponseWriter) Unwrap() http.ResponseWriter { return a.w }

// end sends a buffered response. It is called when the handler has returned.
func (a *authzResponseWriter) end() {
	if a.state != stateBuffering {
		return
	}
	if a.isJSON() {
		a.authorize(a.buffered)
	} else {
		a.authorize(nil)
	}
}

// authorize has the plugins authorize the response, with body as its content, and then sends
// either the buffered response or the error.
func (a *authzResponseWriter) authorize(body []byte) {
	if a.status == 0 {
		a.status = http.StatusOK
	}
	a.question.ResponseStatusCode = a.status
	a.question.ResponseHeaders = authzHeaders(a.Header())
	a.question.ResponseBody = body
	if err := a.authorizer.ask(a.ctx, "AuthZPlugin.AuthZRes", a.question); err != nil {
		a.state, a.buffered = stateDenied, nil
		for name := range a.Header() {
			if !isServerHeader(name) && name != requestIDHeader {
				a.Header().Del(name)
			}
		}
		a.authorizer.writeDenied(a.ctx, a.w, a.question, err)
		return
	}
	a.state = stateAllowed
	a.w.WriteHeader(a.status)
	if len(a.buffered) > 0 {
		_, _ = a.w.Write(a.buffered) // fails only if the client has disconnected
		a.buffered = nil
	}
}
