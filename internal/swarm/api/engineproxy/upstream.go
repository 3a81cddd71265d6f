package engineproxy

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawstream"
)

const (
	idleTimeout = 10 * time.Second
	maxIdle     = 32
)

// upstream is a client of the local engine.
type upstream struct {
	address   engine.Address
	tls       *tls.Config
	connect   engine.DialFunc
	transport *http.Transport
	supported atomic.Pointer[versionRange] // nil until the engine has responded; oldest is zero until versions has requested it
}

// versionRange is the range of API versions that an engine supports.
type versionRange struct{ oldest, newest apiversion.Version }

func newUpstream(address engine.Address, with *tls.Config) *upstream {
	u := &upstream{address: address, tls: with, connect: engine.NetworkDial()}
	u.transport = &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return u.dial(ctx) },
		MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTimeout,
		// An engine that restarts may just have closed a kept connection; the request's
		// body would then be lost. New connections to a unix socket are cheap.
		DisableKeepAlives:  address.Network == "unix",
		DisableCompression: true, // responses are forwarded unchanged
	}
	return u
}

// apiVersion returns the engine's newest API version, or apiversion.Base if it is not
// known yet.
func (u *upstream) apiVersion() apiversion.Version {
	if known := u.supported.Load(); known != nil {
		return known.newest
	}
	return apiversion.Base
}

// versions returns the range of API versions that the engine supports. It sends a request
// only the first time, and again after the engine has been up- or downgraded.
func (u *upstream) versions(ctx context.Context) (oldest, newest apiversion.Version) {
	if known := u.supported.Load(); known != nil && !known.oldest.IsZero() {
		return known.oldest, known.newest
	}
	body, err := u.get(ctx, "/version", nil)
	known := versionRange{apiversion.Min, u.apiVersion()}
	if err != nil {
		return known.oldest, known.newest // the caller's own request will fail and report this error
	}
	var answer struct{ MinAPIVersion string }
	_ = json.Unmarshal(body, &answer) // Parse refuses the empty version
	if v, err := apiversion.Parse(answer.MinAPIVersion); err == nil {
		known.oldest = v
	}
	u.supported.Store(&known)
	return known.oldest, known.newest
}

// recordVersion records the API version in the header of an engine's response.
func (u *upstream) recordVersion(resp *http.Response) {
	v, err := apiversion.Parse(resp.Header.Get("Api-Version"))
	if known := u.supported.Load(); err == nil && (known == nil || known.newest != v) {
		u.supported.Store(&versionRange{newest: v})
	}
}

// unavailableError is returned if no connection to the engine could be opened, so the request
// was not sent, or if the engine is frozen and the request changes nothing.
type unavailableError struct {
	address engine.Address
	cause   error
}

func (e *unavailableError) Error() string {
	if errors.Is(e.cause, errFrozen) {
		return fmt.Sprintf("the engine at %s does not respond. If that lasts, restart it", e.address)
	}
	return fmt.Sprintf("the engine at %s cannot be reached: %v. Start it, or set its address with --engine", e.address, e.cause)
}
func (*unavailableError) Unwrap() error { return errdefs.ErrUnavailable }

func (u *upstream) dial(ctx context.Context) (net.Conn, error) {
	conn, err := u.connect(ctx, u.address.Network, u.address.Target)
	if err == nil && u.tls != nil && u.address.Network != "unix" {
		conn, err = engine.Secure(ctx, conn, u.address.Target, u.tls)
	}
	if err != nil {
		return nil, &unavailableError{u.address.Present(), err}
	}
	return conn, nil
}

// get returns the body of a successful response. uri is an escaped path with its query, and header may be nil.
func (u *upstream) get(ctx context.Context, uri string, header http.Header) ([]byte, error) {
	body, err := u.open(ctx, uri, header)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return engine.ReadBody(body)
}

// open is like get, for a body of any size.
func (u *upstream) open(ctx context.Context, uri string, header http.Header) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine"+uri, http.NoBody)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, header)
	resp, err := u.ask(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, engine.ReadError(resp)
	}
	return resp.Body, nil
}

// visit calls do with a client for skep's own requests.
func (u *upstream) visit(ctx context.Context, do func(*engine.Engine) error) error {
	return engine.Visit(ctx, engine.Config{Address: u.address.String(), TLS: u.tls}, do)
}

// outgoing returns a copy of a client's request for the engine, with the same path,
// query, headers and body.
func (u *upstream) outgoing(r *http.Request) *http.Request {
	to := *r.URL
	to.Scheme, to.Host, to.User = "http", "engine", nil // dial uses the address
	out := &http.Request{
		Method: r.Method, URL: &to, Host: r.Host, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: rawstream.EndToEnd(r.Header), Body: rawstream.Batched(r.Body), ContentLength: r.ContentLength,
	}
	if r.ContentLength == 0 {
		out.Body = http.NoBody
	}
	if _, ok := out.Header["User-Agent"]; !ok {
		out.Header["User-Agent"] = []string{""} // keeps net/http from adding its own
	}
	if mayBecomeStream(r) {
		for _, name := range []string{"Connection", "Upgrade"} {
			if values := r.Header[name]; values != nil {
				out.Header[name] = values
			}
		}
	}
	return out.WithContext(r.Context())
}

// ask sends a request whose response is not a raw stream. It returns the response
// whatever its status. The caller must close its body.
func (u *upstream) ask(out *http.Request) (*http.Response, error) {
	out.Header.Del("Connection")
	out.Header.Del("Upgrade")
	resp, err := u.transport.RoundTrip(out)
	if err != nil {
		return nil, u.explain(out.Context(), err)
	}
	u.recordVersion(resp)
	return resp, nil
}

// explain converts an error of a request to the engine to one for the client.
func (u *upstream) explain(ctx context.Context, err error) error {
	if away, ok := errors.AsType[*unavailableError](err); ok {
		return away
	}
	if frozen, ok := errors.AsType[*unavailableError](context.Cause(ctx)); ok {
		return frozen
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	return fmt.Errorf("the engine at %s did not respond, but may have executed the request: %w", u.address, err)
}
