// Package skepclient is the client of the routes that skep adds to Docker's API. The command line, deploy, the UI and
// takeover build no requests of their own.
//
// Each route has a method. Its path and its wire types are those that the server uses. If the server refuses a request,
// the error has the server's message and the errdefs kind of its status. If the server lacks the route, the error
// is [ErrNoRoute]. If its skep is too old, the error is a compat.ErrTooOld, and nothing was changed.
package skepclient

import (
	"cmp"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/dockerhost"
)

// idleTimeout is how long an unused connection is kept. It is long, because each connection may start an ssh process.
const idleTimeout = 30 * time.Second

// Client is Docker's client with the methods of skep's routes. It is safe for concurrent use.
type Client struct {
	*client.Client
	// Streams is Docker's client on connections with heartbeats. It is for the streams of Docker's own API.
	Streams *client.Client
	// Endpoint is where the client connects to.
	Endpoint *dockerhost.Endpoint
	// Reads share connections. Any other request gets a new connection, because it could not be repeated if the server
	// had just closed an idle one.
	shared, single, lasting *http.Transport
	// isChecked is set once a response has shown that the server is not too old.
	isChecked atomic.Bool
}

// Connect returns a client of an endpoint. The first request opens a connection.
func Connect(endpoint *dockerhost.Endpoint) (*Client, error) {
	docker, err := endpoint.Connect()
	if err != nil {
		return nil, err
	}
	return newClient(docker, endpoint), nil
}

// New returns a client that connects to the same API as docker.
func New(docker *client.Client) *Client {
	return newClient(docker, &dockerhost.Endpoint{Host: docker.DaemonHost()})
}

func newClient(docker *client.Client, endpoint *dockerhost.Endpoint) *Client {
	c := &Client{Client: docker, Endpoint: endpoint}
	c.shared = &http.Transport{DialContext: c.dial, IdleConnTimeout: idleTimeout}
	c.single = &http.Transport{DialContext: c.dial, DisableKeepAlives: true}
	c.lasting = &http.Transport{DialContext: c.dialPatient, DisableKeepAlives: true}
	streams := &http.Client{Transport: &http.Transport{DialContext: c.dialStream, IdleConnTimeout: idleTimeout}}
	c.Streams, _ = client.New(client.WithHost(docker.DaemonHost()), client.WithHTTPClient(streams),
		client.WithHTTPHeaders(endpoint.Headers)) // docker has accepted the same options
	return c
}

// String returns the address of the API, for messages.
func (c *Client) String() string { return c.Endpoint.String() }

// Close closes the idle connections. The client can still be used.
func (c *Client) Close() error {
	c.shared.CloseIdleConnections()
	streamsErr := c.Streams.Close()
	// The other client is closed even after a failure, or its connections would stay open.
	clientErr := c.Client.Close()
	return cmp.Or(streamsErr, clientErr)
}
