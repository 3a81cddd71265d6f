package volumecopy

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// workTimeout is how long a node may take to measure, sync, install or remove a volume.
	workTimeout = 10 * time.Minute
	// answerGrace is how long a target that has stopped reading may take to say why.
	answerGrace = 5 * time.Second
	// relayBuffer is the most data of a copy that the leader holds, in bytes.
	relayBuffer = 256 << 10
	// maxAnswer limits the header and the JSON of a node's response, and maxMessage the text of its errors, in bytes.
	maxAnswer  = 64 << 10
	maxMessage = 500
)

// ErrUnsupported means that a node has no Server, or one that lacks the operation.
var ErrUnsupported = errors.New("it runs without skep, or with a release that cannot copy volumes")

// Node is the connection of a manager to a node's Server. The node is not trusted.
type Node struct {
	// Name is the node's name in errors.
	Name string
	Dial func(context.Context) (net.Conn, error)
}

// Inspect describes a volume or a directory. The node gives local data a token if it has none.
func (n Node) Inspect(ctx context.Context, volume string) (localdata.Data, error) {
	request := newRequest(http.MethodGet, volume, opInspect, nil)
	if localvolume.IsDirectory(volume) {
		request = newRequest(http.MethodGet, "directory", opInspect, url.Values{"path": {volume}})
	}
	var data localdata.Data
	if err := n.call(ctx, request, &data); err != nil {
		return localdata.Data{}, fmt.Errorf("cannot examine volume %s on node %s: %w", volume, n.Name, err)
	}
	data.Token = PlainText(data.Token)
	return data, nil
}

// Retire is localvolume.Engines.Retire for this node.
func (n Node) Retire(ctx context.Context, volume, token string) error {
	err := n.call(ctx, newRequest(http.MethodPost, volume, opRetire, url.Values{"token": {token}}), nil)
	if err != nil && !errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("cannot retire the copy of volume %s on node %s: %w", volume, n.Name, err)
	}
	return nil
}

// Usage measures a volume. It may stop counting once the size exceeds limit; zero is no limit.
func (n Node) Usage(ctx context.Context, volume string, limit int64) (Usage, error) {
	return n.usage(ctx, volume, url.Values{"limit": {strconv.FormatInt(limit, 10)}})
}

// Peek is like Usage, but stops counting at the first file.
func (n Node) Peek(ctx context.Context, volume string) (Usage, error) {
	return n.usage(ctx, volume, url.Values{"first": {"1"}})
}

func (n Node) usage(ctx context.Context, volume string, query url.Values) (Usage, error) {
	var u Usage
	if err := n.call(ctx, newRequest(http.MethodGet, volume, opUsage, query), &u); err != nil {
		return Usage{}, fmt.Errorf("cannot measure volume %s on node %s: %w", volume, n.Name, err)
	}
	const most = 1 << 56 // so that sums do not overflow
	for _, number := range []*int64{&u.Bytes, &u.Files, &u.Free} {
		*number = min(max(*number, 0), most)
	}
	for _, text := range []*string{&u.Immovable, &u.CannotReceive, &u.UserMapping} {
		*text = PlainText(*text)
	}
	return u, nil
}

// Install is localvolume.Engines.Install for this node.
func (n Node) Install(ctx context.Context, volume, attempt string) error {
	if err := n.call(ctx, newRequest(http.MethodPost, volume, opInstall, attemptQuery(attempt)), nil); err != nil {
		return &localvolume.TargetError{Err: fmt.Errorf("cannot install volume %s on node %s: %w", volume, n.Name, err)}
	}
	return nil
}

// Discard is localvolume.Engines.Discard for this node.
func (n Node) Discard(ctx context.Context, volume, attempt string) error {
	err := n.call(ctx, newRequest(http.MethodPost, volume, opDiscard, attemptQuery(attempt)), nil)
	if err != nil && !errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("cannot remove the staged copy of volume %s on node %s: %w", volume, n.Name, err)
	}
	return nil
}

func attemptQuery(attempt string) url.Values { return url.Values{"attempt": {attempt}} }

func newRequest(method, volume, operation string, query url.Values) *http.Request {
	path := Prefix + volume + "/" + operation
	return &http.Request{
		Method: method, URL: &url.URL{Scheme: "http", Host: "node", Path: path, RawQuery: query.Encode()},
		Header: http.Header{}, Close: true,
	}
}

var errSlow = fmt.Errorf("it has not answered within %s", workTimeout)

// call sends a request without a body, and decodes the response into answer unless that is nil.
func (n Node) call(ctx context.Context, r *http.Request, answer any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, workTimeout, errSlow)
	defer cancel()
	conn, err := n.connect(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	resp, err := conn.roundTrip(r) //nolint:bodyclose // closing the connection does that, without reading the rest
	if err == nil && answer != nil {
		err = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(answer)
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// connection carries one request. It is closed when the context of connect is done.
type connection struct {
	net.Conn
	stop func() bool
}

func (n Node) connect(ctx context.Context) (*connection, error) {
	conn, err := n.Dial(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return &connection{conn, context.AfterFunc(ctx, func() { _ = conn.Close() })}, nil
}

func (c *connection) Close() error {
	c.stop()
	return c.Conn.Close()
}

func (c *connection) roundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Write(c); err != nil {
		return nil, err
	}
	return c.readResponse()
}

// readResponse returns a successful response, or an error.
func (c *connection) readResponse() (*http.Response, error) {
	limited := &io.LimitedReader{R: c, N: maxAnswer}
	resp, err := http.ReadResponse(bufio.NewReader(limited), nil)
	if err != nil {
		return nil, errors.New("the connection has failed: " + PlainText(err.Error()))
	}
	limited.N = 1 << 62
	switch resp.StatusCode {
	case http.StatusOK:
		return resp, nil
	case http.StatusNotFound, http.StatusForbidden, http.StatusNotImplemented:
		return nil, ErrUnsupported
	}
	resp.Body = io.NopCloser(resp.Body) // closing it would read a body of any length
	return nil, &engine.StatusError{Status: resp.StatusCode, Message: PlainText(engine.ReadError(resp).Error())}
}

// PlainText makes the text of a node fit to be stored and shown.
func PlainText(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text[:min(len(text), maxMessage)])
}

// Copy is localvolume.Engines.Copy for two nodes.
func Copy(ctx context.Context, volume string, from, to Node, attempt string, progress func(copied int64)) error {
	// Removing earlier attempts may take longer than a stream may stall.
	if err := to.Discard(ctx, volume, ""); err != nil {
		return &localvolume.TargetError{Err: err}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &relay{volume: volume, from: from, to: to, progress: progress, ctx: ctx, cancel: cancel}
	defer r.stopWatchdog()
	err := r.run(attempt)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// relay passes the response of the source to the target. The first failure is the cause of ctx.
type relay struct {
	volume   string
	from, to Node
	progress func(copied int64)
	ctx      context.Context
	cancel   context.CancelCauseFunc
	export   *http.Response
	watchdog *time.Timer
}

func (r *relay) sourceError(err error) error {
	return fmt.Errorf("cannot read volume %s on node %s: %w", r.volume, r.from.Name, err)
}

func (r *relay) targetError(err error) error {
	if status, ok := errors.AsType[*engine.StatusError](err); ok && status.Status == http.StatusBadRequest {
		return fmt.Errorf("node %s has rejected volume %s from node %s: %w", r.to.Name, r.volume, r.from.Name, err)
	}
	return &localvolume.TargetError{Err: fmt.Errorf("cannot copy volume %s to node %s: %w", r.volume, r.to.Name, err)}
}

var errStalled = fmt.Errorf("no data has moved for %s", stallTimeout)

// failAfter ends the copy with an error unless it is called again within d.
func (r *relay) failAfter(d time.Duration, blame func(error) error, err error) {
	r.stopWatchdog()
	r.watchdog = time.AfterFunc(d, func() { r.cancel(blame(err)) })
}

func (r *relay) stopWatchdog() {
	if r.watchdog != nil {
		r.watchdog.Stop()
	}
}

func (r *relay) run(attempt string) error {
	r.failAfter(stallTimeout, r.sourceError, errStalled)
	source, err := r.from.connect(r.ctx)
	if err != nil {
		return r.sourceError(err)
	}
	defer source.Close()
	r.export, err = source.roundTrip(newRequest(http.MethodPost, r.volume, opExport, nil)) //nolint:bodyclose // see call
	if err != nil {
		return r.sourceError(err)
	}
	r.failAfter(stallTimeout, r.targetError, errStalled)
	target, err := r.to.connect(r.ctx)
	if err != nil {
		return r.targetError(err)
	}
	defer target.Close()

	// The target may answer before it has read everything.
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		stage := newRequest(http.MethodPost, r.volume, opStage, attemptQuery(attempt))
		stage.Body, stage.ContentLength = relayBody{r}, -1
		if err := stage.Write(target); err != nil {
			r.failAfter(answerGrace, r.targetError, err)
			return
		}
		r.failAfter(workTimeout, r.targetError, errSlow)
	})
	_, err = target.readResponse() //nolint:bodyclose // see call
	if err != nil {
		err = r.targetError(err)
	}
	r.cancel(err)
	return err
}

// relayBody is the body of the request to the target.
type relayBody struct{ *relay }

// Read reads from the source.
func (b relayBody) Read(p []byte) (int, error) {
	b.failAfter(stallTimeout, b.sourceError, errStalled)
	n, err := b.export.Body.Read(p)
	if message := b.export.Trailer.Get(errorTrailer); message != "" {
		err = errors.New(message)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		b.cancel(b.sourceError(errors.New(PlainText(err.Error()))))
	}
	b.failAfter(stallTimeout, b.targetError, errStalled)
	return n, err
}

// WriteTo copies in larger pieces than package http would, and reports the progress.
func (b relayBody) WriteTo(w io.Writer) (copied int64, err error) {
	buf := make([]byte, relayBuffer)
	for {
		n, readErr := b.Read(buf)
		if _, err := w.Write(buf[:n]); err != nil {
			return copied, err
		}
		copied += int64(n)
		b.progress(copied)
		if errors.Is(readErr, io.EOF) {
			return copied, nil
		}
		if readErr != nil {
			return copied, readErr
		}
	}
}

func (relayBody) Close() error { return nil }
