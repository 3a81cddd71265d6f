// Package httpcall sends the HTTP requests of benchmarks.
package httpcall

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// Client sends requests to one server. A response without a status of success is an error.
type Client struct {
	// Transport and Jar may be changed before the first request.
	Transport *http.Transport
	Jar       http.CookieJar

	origin string
}

// New returns a client that connects with dial. Its URLs begin with origin, such as http://host.
func New(origin string, dial func(context.Context) (net.Conn, error)) *Client {
	return &Client{origin: origin, Transport: &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		MaxIdleConnsPerHost: 64, IdleConnTimeout: 5 * time.Second,
	}}
}

// At returns a client of a "tcp" or "unix" address.
func At(network, address string) *Client {
	origin := "http://" + address
	if network == "unix" {
		origin = "http://localhost"
	}
	return New(origin, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	})
}

// Do sends in as JSON, unless it is nil, and copies the body of the response to w.
func (c *Client) Do(ctx context.Context, method, path string, in any, w io.Writer) (http.Header, error) {
	var body bytes.Buffer
	header := http.Header{}
	if in != nil {
		header.Set("Content-Type", "application/json")
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, c.origin+path, &body)
	if err != nil {
		return nil, err
	}
	request.Header = header
	web := http.Client{Transport: c.Transport, Jar: c.Jar, Timeout: time.Minute}
	response, err := web.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		reason, _ := io.ReadAll(io.LimitReader(response.Body, 4096))
		return nil, fmt.Errorf("%s %s: %s: %s", method, request.URL, response.Status, reason)
	}
	_, err = io.Copy(w, response.Body)
	return response.Header, err
}

// JSON sends in, and decodes the response into out. Both may be nil.
func (c *Client) JSON(ctx context.Context, method, path string, in, out any) error {
	var body bytes.Buffer
	if _, err := c.Do(ctx, method, path, in, &body); err != nil || out == nil {
		return err
	}
	return json.Unmarshal(body.Bytes(), out)
}

// Get returns the body of a response.
func (c *Client) Get(ctx context.Context, path string) ([]byte, error) {
	var body bytes.Buffer
	_, err := c.Do(ctx, http.MethodGet, path, nil, &body)
	return body.Bytes(), err
}

// Save writes the body of a response to a file.
func (c *Client) Save(ctx context.Context, path, file string) error {
	body, err := c.Get(ctx, path)
	if err != nil {
		return err
	}
	return os.WriteFile(file, body, 0o644)
}

// Time returns the duration of a GET. It discards the response, to leave the processors to the server.
func (c *Client) Time(ctx context.Context, path string) (time.Duration, error) {
	began := time.Now()
	_, err := c.Do(ctx, http.MethodGet, path, nil, io.Discard)
	return time.Since(began), err
}
