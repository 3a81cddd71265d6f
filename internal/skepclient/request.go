package skepclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/compat"
)

const (
	// defaultTimeout limits a request that is no stream, if its context has no deadline. It is longer than a manager
	// waits for the leader.
	defaultTimeout = 40 * time.Second
	maxResponse    = 256 << 20 // bytes of JSON
)

// ErrNoRoute is returned if the server lacks a route. Its kind is errdefs.ErrNotImplemented.
var ErrNoRoute = errdefs.ErrNotImplemented.WithMessage("not a swarm manager of skep")

// IsFinal reports whether a request would fail again after an election or a restart of the manager.
func IsFinal(err error) bool {
	refusal, isRefused := errors.AsType[*engine.StatusError](err)
	return errdefs.IsNotImplemented(err) || errors.Is(err, compat.ErrTooOld) || isRefused && refusal.Status < http.StatusInternalServerError
}

// request is a request for one of skep's routes.
type request struct {
	method, path string
	query        url.Values
	header       http.Header
	// body is sent as it is if it is an io.Reader, and otherwise as JSON. It may be nil.
	body any
}

func get(path string, query url.Values) request {
	return request{method: http.MethodGet, path: path, query: query}
}

func post(path string, query url.Values, body any) request {
	return request{method: http.MethodPost, path: path, query: query, body: body}
}

// encode adds the headers and the path that a proxy in front of the API may need, as Docker's client does.
func (r request) encode(ctx context.Context, to *dockerhost.Endpoint) (*http.Request, error) {
	header := http.Header{}
	for name, value := range to.Headers {
		header.Set(name, value)
	}
	if host, err := client.ParseHostURL(to.Host); err == nil {
		r.path = host.Path + r.path
	}
	maps.Copy(header, r.header)
	body, isReader := r.body.(io.Reader)
	if !isReader && r.body != nil {
		encoded, err := json.Marshal(r.body)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(encoded)
		header.Set("Content-Type", "application/json")
	}
	address := url.URL{Scheme: "http", Host: "skep", Path: r.path, RawQuery: r.query.Encode()}
	encoded, err := http.NewRequestWithContext(ctx, r.method, address.String(), body)
	if err == nil {
		encoded.Header = header
	}
	return encoded, err
}

// noResult is the result of a request if the body of its response does not matter.
type noResult struct{}

// do is like call, for a request without a result.
func (c *Client) do(ctx context.Context, r request) error {
	_, err := call[noResult](ctx, c, r)
	return err
}

// call sends a request that is answered soon, and decodes the response.
func call[T any](ctx context.Context, c *Client, r request) (T, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	if r.method == http.MethodGet {
		return decode[T](c.send(ctx, c.shared, r))
	}
	return decode[T](c.send(ctx, c.single, r))
}

// response is a successful response. Reading it reads the body, and the receiver closes it.
type response struct {
	io.ReadCloser
	header http.Header
	// trailer has its values once the body is read.
	trailer http.Header
}

// decode takes the results of send, and returns the JSON of the response.
func decode[T any](resp response, err error) (result T, _ error) {
	if err != nil {
		return result, err
	}
	defer resp.Close()
	body, err := io.ReadAll(io.LimitReader(resp, maxResponse))
	if _, isIgnored := any(result).(noResult); err == nil && !isIgnored {
		err = json.Unmarshal(body, &result)
	}
	if err != nil {
		return result, fmt.Errorf("read the manager's response: %w", err)
	}
	return result, nil
}

// send returns the response to a request if it has succeeded.
func (c *Client) send(ctx context.Context, transport *http.Transport, r request) (response, error) {
	if err := c.checkBefore(ctx, r); err != nil {
		return response{}, err
	}
	encoded, err := r.encode(ctx, c.Endpoint)
	if err != nil {
		return response{}, err
	}
	resp, err := (&http.Client{Transport: transport}).Do(encoded)
	if err != nil {
		// The other connections may be dead too. The error is unwrapped because its URL has no real host.
		transport.CloseIdleConnections()
		if cause := errors.Unwrap(err); cause != nil {
			err = cause
		}
		return response{}, fmt.Errorf("%s does not answer: %w", c, err)
	}
	if err := c.checkVersion(resp.Header); err != nil {
		_ = resp.Body.Close() // nothing was read
		return response{}, err
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return response{resp.Body, resp.Header, resp.Trailer}, nil
	}
	defer resp.Body.Close()
	err = engine.ReadError(resp)
	// Only this text tells an unknown route from an unknown object, with Docker and with skep. Proxies and other
	// servers do not answer in JSON.
	isJSON := strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json")
	if errdefs.IsNotFound(err) && (!isJSON || err.Error() == "page not found") {
		err = fmt.Errorf("%s is %w: set --host to another address", c, ErrNoRoute)
	}
	return response{}, err
}
