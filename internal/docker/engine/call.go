package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Request is a request to an engine's API.
type Request struct {
	Method string
	Path   string // without a version, as in "/containers/json"
	Query  url.Values
	Header http.Header
	Body   io.Reader
	// Length of Body in bytes; -1 when unknown. Ignored without a Body.
	Length int64
	// Version is the client's API version; zero means apiversion.Base, for skep's own requests. The engine gets the
	// nearest version that it supports. If a client's request would lose anything by that, it fails with ErrTooOld.
	Version apiversion.Version
	// Unversioned sends the request without a version. It is for requests that identify or probe
	// the engine: after an upgrade, the engine may refuse all versions that it supported before.
	Unversioned bool

	own bool // it is one of the engine client itself
}

// maxAnswer limits the size of responses that skep itself reads into memory. The limit is lower for
// nodes of a swarm, because one of them may be compromised.
const (
	maxAnswer      = 256 << 20
	maxAnswerSwarm = 32 << 20
)

// httpRequest builds the request as it goes over the wire.
func (e *Engine) httpRequest(ctx context.Context, r Request) (*http.Request, error) {
	path := r.Path
	if v := e.version(r.Version); !v.IsZero() && !r.Unversioned {
		if err := e.checkVersion(&r, v); err != nil {
			return nil, err
		}
		path = "/v" + v.String() + path
	}
	req, err := http.NewRequestWithContext(ctx, r.Method, requestURL(path, r.Query.Encode()).String(), r.Body)
	if err != nil {
		return nil, fmt.Errorf("build request: %w", err)
	}
	if r.Header != nil {
		req.Header = r.Header.Clone()
	}
	if e.cfg.Node != nil {
		// These authenticate a client to a proxy in front of the manager, and must not reach workers.
		req.Header.Del("Authorization")
		req.Header.Del("Cookie")
	}
	if r.Body != nil {
		req.ContentLength = r.Length
	}
	return req, nil
}

// version moves want into what the engine understands. Before the engine is
// known it returns zero: the path then has no version, which every engine takes.
func (e *Engine) version(want apiversion.Version) apiversion.Version {
	id := e.Identity()
	if id == nil {
		return apiversion.Version{}
	}
	return cmp.Or(want, apiversion.Base).Clamp(id.MinAPI, id.API)
}

// ErrTooOld is wrapped by the error for a request that needs a newer API version than its engine has.
var ErrTooOld = errdefs.ErrInvalidArgument.WithMessage("upgrade that engine")

// checkVersion returns an error if r would lose anything in the version sent. It may replace the body by a copy.
func (e *Engine) checkVersion(r *Request, sent apiversion.Version) (err error) {
	if !sent.Less(r.Version) {
		return nil
	}
	asked := apiversion.Request{Version: r.Version, Route: r.Method + " " + r.Path, Query: r.Query}
	if r.Body != nil && asked.HasFields() {
		if asked.Body, err = ReadBody(r.Body); err != nil {
			return fmt.Errorf("read request: %w", err)
		}
		r.Body = bytes.NewReader(asked.Body)
	}
	if needed, feature := asked.Needs(); sent.Less(needed) {
		return fmt.Errorf("%s needs API %s, but the engine of %s has only %s: use that version in the client, or %w",
			feature, needed, e.Name(), sent, ErrTooOld)
	}
	return nil
}

// Do sends a request and returns the engine's response, whatever its status. The caller closes
// the body. ctx applies to the whole exchange. The call also ends early if the engine fails its
// health checks before the response has begun, or if its node is lost later. Errors are an
// *UnreachableError, ErrTooOld or the error of ctx.
func (e *Engine) Do(ctx context.Context, r Request) (*http.Response, error) {
	resp, err := e.send(ctx, r)
	e.sent(ctx, &r, statusOf(resp), err)
	return resp, e.probeOnError(err)
}

// sent calls the Sent callback of the configuration.
func (e *Engine) sent(ctx context.Context, r *Request, status int, err error) {
	if e.cfg.Sent != nil {
		e.cfg.Sent(ctx, e, r, status, err)
	}
}

func statusOf(resp *http.Response) int {
	if resp == nil {
		return 0
	}
	return resp.StatusCode
}

// probeOnError triggers a probe if a request has not reached the engine. The error alone does not
// change the health state: otherwise many simultaneous failures would mark an engine as
// unhealthy within an instant. The engine's own requests must not call it, because probes would
// trigger the next probe, and connection attempts the next attempt.
func (e *Engine) probeOnError(err error) error {
	var unreachable *UnreachableError
	if errors.As(err, &unreachable) && !errors.Is(err, errStoppedAnswering) {
		e.RetryNow()
	}
	return err
}

func (e *Engine) send(ctx context.Context, r Request) (*http.Response, error) {
	if err := checkPrecondition(ctx, r.Method); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := e.httpRequest(ctx, r)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	stop := context.AfterFunc(e.aliveContext(), func() { cancel(errStoppedAnswering) })
	resp, err := e.transportFor(&r).RoundTrip(req)
	stop()
	if err != nil {
		err = e.callError(ctx, err)
		cancel(nil)
		return nil, err
	}
	body := &bodyWithCancel{ReadCloser: resp.Body, cancel: cancel}
	if !r.own {
		body.stopWatch = e.AfterNodeLost(func() { cancel(errStoppedAnswering) })
	}
	resp.Body = body
	e.dropRedirect(resp)
	return resp, nil
}

// dropRedirect removes the target of a redirect by a node of a swarm. Clients would repeat their
// request there, for example for a container of another node.
func (e *Engine) dropRedirect(resp *http.Response) {
	if e.cfg.Node != nil {
		resp.Header.Del("Location")
	}
}

// callError classifies a failed round trip: cancellation by the caller is returned as it is, any
// other error becomes an *UnreachableError.
func (e *Engine) callError(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, context.Canceled):
		return cause
	case cause != nil:
		err = cause
	}
	return &UnreachableError{Name: e.Name(), Address: e.addr.String(), Err: err}
}

type bodyWithCancel struct {
	io.ReadCloser
	cancel    context.CancelCauseFunc
	stopWatch func() bool // of AfterNodeLost; may be nil
}

func (b *bodyWithCancel) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	if b.stopWatch != nil {
		b.stopWatch()
	}
	return err
}

// Call sends a request and reads the whole response. in, if not nil, is sent as JSON. out, if
// not nil, is decoded from JSON, or receives the raw bytes if it is a *[]byte.
// A status of 400 or higher is returned as a *StatusError.
func (e *Engine) Call(ctx context.Context, r Request, in, out any) error {
	status, err := e.call(ctx, r, in, out)
	if status != 0 {
		e.sent(ctx, &r, status, nil)
	} else {
		e.sent(ctx, &r, 0, err)
	}
	return e.probeOnError(err)
}

// call is Call without the callbacks. It also returns the status of the response, or 0 if there
// was none.
func (e *Engine) call(ctx context.Context, r Request, in, out any) (status int, err error) {
	if in != nil {
		body, err := json.Marshal(in)
		if err != nil {
			return 0, fmt.Errorf("encode request: %w", err)
		}
		r.Body, r.Length = bytes.NewReader(body), int64(len(body))
		r.Header = r.Header.Clone()
		if r.Header == nil {
			r.Header = http.Header{}
		}
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := e.send(ctx, r)
	if err != nil {
		return 0, err
	}
	if resp.StatusCode >= 400 {
		return resp.StatusCode, ReadError(resp)
	}
	defer resp.Body.Close()
	return resp.StatusCode, e.readAnswer(ctx, &r, resp, out)
}

func (e *Engine) readAnswer(ctx context.Context, r *Request, resp *http.Response, out any) error {
	limit := int64(maxAnswer)
	if e.cfg.Node != nil {
		limit = maxAnswerSwarm
	}
	answer, err := readAtMost(resp.Body, limit)
	if err != nil {
		return e.callError(ctx, fmt.Errorf("read answer to %s %s: %w", r.Method, r.Path, err))
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out = answer
		return nil
	default:
		if err := json.Unmarshal(answer, out); err != nil {
			return fmt.Errorf("engine %s: answer to %s %s: %w", e.Name(), r.Method, r.Path, err)
		}
		return nil
	}
}

// ReadBody reads a response body of at most 256 MiB.
func ReadBody(r io.Reader) ([]byte, error) { return readAtMost(r, maxAnswer) }

func readAtMost(r io.Reader, limit int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(body)) > limit {
		return nil, tooLarge(limit)
	}
	return body, err
}

func tooLarge(limit int64) error { return fmt.Errorf("answer is larger than %d MiB", limit>>20) }

// get sends a GET request of the engine client itself.
func (e *Engine) get(ctx context.Context, path string, query url.Values, out any) error {
	_, err := e.call(ctx, Request{Method: http.MethodGet, Path: path, Query: query, own: true}, nil, out)
	return err
}

// getUnversioned is like get, for endpoints that must work with any API version.
func (e *Engine) getUnversioned(ctx context.Context, path string, out any) error {
	_, err := e.call(ctx, Request{Method: http.MethodGet, Path: path, Unversioned: true, own: true}, nil, out)
	return err
}
