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
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// workTimeout is how long a node may take to measure, sync, install or remove a volume.
	workTimeout = 10 * time.Minute
	// copyTimeout is how long a node may take to copy data on its own disks, or to pull an image.
	copyTimeout = 6 * time.Hour
	// answerGrace is how long a target that has stopped reading may take to say why.
	answerGrace = 5 * time.Second
	// relayBuffer is the most data of a copy that the leader holds, in bytes.
	relayBuffer = 256 << 10
	// maxAnswer limits the header and the JSON of a node's response, and maxMessage the text of its errors, in bytes.
	maxAnswer  = 64 << 10
	maxMessage = 500
)

// ErrUnsupported means that a node has no Server that managers may use.
var ErrUnsupported = errors.New("it runs without skep, or without --engine-api full")

// Node is the connection of a manager to a node's Server. The node is not trusted.
type Node struct {
	// Name is the node's name in errors.
	Name string
	Dial func(context.Context) (net.Conn, error)
}

// Inspect describes a volume or a directory. The node gives local data a token if it has none.
func (n Node) Inspect(ctx context.Context, volume string) (localdata.Data, error) {
	request := newRequest(http.MethodGet, volume, opInspect, url.Values{})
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
	for _, text := range []*string{&u.Immovable, &u.CannotReceive, &u.UserMapping, &u.Path, &u.OlderBase} {
		*text = PlainText(*text)
	}
	return u, nil
}

// Install is localvolume.Engines.Install for this node.
func (n Node) Install(ctx context.Context, volume, attempt string) (older string, err error) {
	err = n.call(ctx, newRequest(http.MethodPost, volume, opInstall, attemptQuery(attempt)), &older)
	if err != nil {
		return "", &localvolume.TargetError{Err: fmt.Errorf("cannot install volume %s on node %s: %w", volume, n.Name, err)}
	}
	return checkedOlder(map[string]string{volume: older})[volume], nil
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
	if localvolume.IsDirectory(volume) {
		query.Set("path", volume)
		volume, operation = anyName, onPath+operation
	}
	path := Prefix + volume + "/" + operation
	return &http.Request{
		Method: method, URL: &url.URL{Scheme: "http", Host: "node", Path: path, RawQuery: query.Encode()},
		Header: http.Header{}, Close: true,
	}
}

func errSlow(timeout time.Duration) error {
	return fmt.Errorf("it has not answered within %s", timeout)
}

// call sends a short request, and decodes the response into answer unless that is nil.
func (n Node) call(ctx context.Context, r *http.Request, answer any) error {
	return n.callWithin(ctx, workTimeout, r, answer)
}

func (n Node) callWithin(ctx context.Context, timeout time.Duration, r *http.Request, answer any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errSlow(timeout))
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
	return words.Printable(text[:min(len(text), maxMessage)])
}
