package dockerapi

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

const (
	// maxAuthzBody is the largest request body, in bytes, that is sent to plugins. It
	// matches Docker's limit: a config of 1000 KB results in a request of 1.4 MB.
	maxAuthzBody = 4 << 20
	// maxBufferedResponse is the number of response bytes that are buffered until plugins have
	// authorized the response.
	maxBufferedResponse = 1 << 20
	// maxDrainedBody is the number of bytes that are read and discarded from a request body
	// that is too long.
	maxDrainedBody = 16 << 20
	// authorizedBodyTimeout is the time a client has to send a body that is sent to
	// plugins.
	authorizedBodyTimeout = time.Minute
)

// Authorizer calls authorization plugins, in order, for each request and for its
// response. Both pass only if every plugin allows them; a plugin that cannot be reached
// denies them.
//
// Plugins see exactly what the routes see: the path is decoded and cleaned before both,
// and a body that was sent to plugins is forwarded byte for byte.
type Authorizer struct {
	plugins []*Plugin
	logger  *slog.Logger
}

// NewAuthorizer returns an Authorizer that calls the plugins in the given order.
func NewAuthorizer(logger *slog.Logger, plugins ...*Plugin) *Authorizer {
	return &Authorizer{plugins: plugins, logger: logger}
}

// Close closes idle connections to the plugins.
func (a *Authorizer) Close() {
	for _, p := range a.plugins {
		p.Close()
	}
}

// authzRequest is the body of a plugin call: it describes a request and, in the second call,
// also its response. The field names are Docker's.
type authzRequest struct {
	User                    string            `json:"User,omitempty"`
	UserAuthNMethod         string            `json:"UserAuthNMethod,omitempty"`
	RequestMethod           string            `json:"RequestMethod,omitempty"`
	RequestURI              string            `json:"RequestUri,omitempty"`
	RequestBody             []byte            `json:"RequestBody,omitempty"`
	RequestHeaders          map[string]string `json:"RequestHeaders,omitempty"`
	RequestPeerCertificates [][]byte          `json:"RequestPeerCertificates,omitempty"` // PEM, base64-encoded by the JSON encoder
	ResponseStatusCode      int               `json:"ResponseStatusCode,omitempty"`
	ResponseBody            []byte            `json:"ResponseBody,omitempty"`
	ResponseHeaders         map[string]string `json:"ResponseHeaders,omitempty"`
}

// requestError is the error, with its HTTP status, for a request that was rejected.
type requestError struct {
	status  int
	message string
	plugin  string // that has rejected it; "" if none was called
}

func (r *requestError) Error() string { return r.message }

func newRequestError(status int, format string, args ...any) *requestError {
	return &requestError{status: status, message: fmt.Sprintf(format, args...)}
}

// by returns the error as that of a plugin.
func (r *requestError) by(p *Plugin) *requestError {
	r.plugin = p.name
	return r
}

// summary returns the reason without the message, in which plugins may quote the request.
func (r *requestError) summary() string {
	switch {
	case r.plugin == "":
		return "denied because authorization plugins cannot be shown the request"
	case r.status == http.StatusForbidden:
		return "denied by plugin " + r.plugin
	}
	return "denied because plugin " + r.plugin + " has failed"
}

// wrap returns a handler that has the plugins authorize each request before next.
func (a *Authorizer) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r, q, err := a.read(w, r)
		if err == nil {
			err = a.ask(r.Context(), "AuthZPlugin.AuthZReq", q)
		}
		if err != nil {
			a.writeDenied(r.Context(), w, q, err)
			return
		}
		answer := &authzResponseWriter{w: w, authorizer: a, question: q, ctx: r.Context()}
		next.ServeHTTP(answer, r)
		answer.end()
	})
}

func (a *Authorizer) writeDenied(ctx context.Context, w http.ResponseWriter, q *authzRequest, err *requestError) {
	if record := recordOf(ctx); record != nil {
		record.denial = err
	}
	a.logger.Warn("request not authorized", "user", q.User, "method", q.RequestMethod, "reason", err.message)
	writeError(w, err.status, err.message)
}

// read returns the request to forward and the authzRequest that describes it. The
// authzRequest is never nil.
func (a *Authorizer) read(w http.ResponseWriter, r *http.Request) (*http.Request, *authzRequest, *requestError) {
	q := &authzRequest{RequestMethod: r.Method, RequestHeaders: authzHeaders(r.Header)}
	if name := accountName(r.Context()); name != "" {
		q.User, q.UserAuthNMethod = name, "UID"
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		q.User, q.UserAuthNMethod = r.TLS.PeerCertificates[0].Subject.CommonName, "TLS"
		for _, cert := range r.TLS.PeerCertificates {
			q.RequestPeerCertificates = append(q.RequestPeerCertificates, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))
		}
	}
	path, err := cleanPath(r.URL.Path)
	if err != nil {
		return r, q, err
	}
	u := *r.URL
	u.Path, u.RawPath = path, ""
	q.RequestURI = (&url.URL{Path: path, RawQuery: u.RawQuery, ForceQuery: u.ForceQuery}).RequestURI()
	r = r.Clone(r.Context())
	r.URL, r.RequestURI = &u, q.RequestURI
	if len(r.Header.Values("Content-Type")) > 1 {
		return r, q, newRequestError(http.StatusBadRequest, "request has several Content-Type headers: send one")
	}
	body, err := authorizedBody(w, r)
	q.RequestBody = body
	return r, q, err
}

// cleanPath returns the canonical form of a path, without empty segments. It rejects
// paths with "." or "..", because engines and plugins resolve them differently.
func cleanPath(path string) (string, *requestError) {
	if !strings.HasPrefix(path, "/") {
		if path == "*" {
			return path, nil
		}
		return "", newRequestError(http.StatusBadRequest, "request path must start with a slash")
	}
	segments := strings.Split(path, "/")
	kept := segments[:0]
	for i, s := range segments {
		if s == "." || s == ".." {
			return "", newRequestError(http.StatusBadRequest, "cannot authorize a path with the segment %q: remove it", s)
		}
		if s != "" || i == len(segments)-1 {
			kept = append(kept, s)
		}
	}
	clean := "/" + strings.Join(kept, "/")
	return clean, nil
}

// bodiesHiddenFromPlugins matches paths whose bodies are archives or streams, which Docker does not
// send to plugins, and /auth, whose body has a password. Every other body must be JSON
// and is sent to plugins.
var bodiesHiddenFromPlugins = regexp.MustCompile(`^(/v[0-9.]+)?(/auth|/build|/session|/grpc|/images/load|/images/create|/containers/.+/(archive|attach))$`)

// authorizedBody returns the part of the request body that is sent to plugins, and
// restores r.Body for the next handler.
func authorizedBody(w http.ResponseWriter, r *http.Request) ([]byte, *requestError) {
	if r.Body == nil || r.Body == http.NoBody || r.ContentLength == 0 {
		return nil, nil
	}
	kind, _, kindErr := mime.ParseMediaType(r.Header.Get("Content-Type"))
	isJSON := kindErr == nil && kind == "application/json"
	raw := bodiesHiddenFromPlugins.MatchString(r.URL.Path)
	// The body of /auth is JSON too, but has a password, which plugins must not see.
	if raw && (!isJSON || strings.HasSuffix(r.URL.Path, "/auth")) {
		return nil, nil
	}
	deadline := http.NewResponseController(w)
	_ = deadline.SetReadDeadline(time.Now().Add(authorizedBodyTimeout))
	defer func() { _ = deadline.SetReadDeadline(time.Time{}) }()
	body, err := io.ReadAll(io.LimitReader(r.Body, maxAuthzBody+1))
	switch {
	case err != nil:
		return nil, newRequestError(http.StatusBadRequest, "authorization denied: the request's body cannot be read: %v", err)
	case len(body) > maxAuthzBody:
		// Drain the body: a client that is still sending would not read the response.
		_, _ = io.CopyN(io.Discard, r.Body, maxDrainedBody)
		return nil, newRequestError(http.StatusForbidden, "authorization denied: the request's body is larger than the %d bytes that authorization plugins can be shown", maxAuthzBody)
	case len(body) > 0 && !isJSON:
		return nil, newRequestError(http.StatusBadRequest, "authorization denied: unsupported Content-Type header (%s): must be 'application/json', or authorization plugins are not shown the body", r.Header.Get("Content-Type"))
	}
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	if len(body) == 0 {
		r.Body = http.NoBody
	}
	return body, nil
}

// authzHeaders returns the headers that are sent to plugins, without credentials.
func authzHeaders(h http.Header) map[string]string {
	shown := make(map[string]string, len(h))
	for name, values := range h {
		switch http.CanonicalHeaderKey(name) {
		case "Authorization", "X-Registry-Config", "X-Registry-Auth":
			continue
		}
		if len(values) > 0 {
			shown[name] = values[len(values)-1]
		}
	}
	return shown
}

// ask calls all plugins in order and stops at the first that does not allow the request.
func (a *Authorizer) ask(ctx context.Context, method string, q *authzRequest) *requestError {
	// The request's context is canceled when a client closes its write side, but such a
	// client still waits for the response. The plugin client's own timeout limits the
	// call.
	ctx = context.WithoutCancel(ctx)
	body, err := json.Marshal(q)
	if err != nil {
		return newRequestError(http.StatusInternalServerError, "authorization: %v", err)
	}
	for _, p := range a.plugins {
		var verdict struct {
			Allow bool
			Msg   string
			Err   string
		}
		err := p.call(ctx, method, body, &verdict)
		if err == nil && verdict.Err != "" {
			err = errors.New(verdict.Err)
		}
		switch {
		case err != nil:
			return newRequestError(http.StatusInternalServerError,
				"plugin %s failed with error: %s: %v", p.name, method, err).by(p)
		case !verdict.Allow:
			return newRequestError(http.StatusForbidden,
				"authorization denied by plugin %s: %s", p.name, verdict.Msg).by(p)
		}
	}
	return nil
}
