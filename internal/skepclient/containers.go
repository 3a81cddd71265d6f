package skepclient

import (
	"bufio"
	"context"
	"net"
	"net/url"
	"strconv"

	"github.com/skep/skep/internal/swarm/model/oneoff"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// LogsOptions select lines of logs. Services have their full names. Since and Tail are as in Docker's API.
type LogsOptions struct {
	Stacks, Services []string
	Since, Tail      string
	Follow           bool
}

// Logs returns the logs of stacks and services, merged by time.
func (c *Client) Logs(ctx context.Context, o LogsOptions) (*Lines[wire.LogLine], error) {
	query := url.Values{
		"stack": o.Stacks, "service": o.Services, "since": {o.Since}, "tail": {o.Tail}, "follow": {strconv.FormatBool(o.Follow)},
	}
	return linesOf[wire.LogLine](c.open(ctx, get(wire.LogsPath, query)))
}

// CreateOneOff creates a one-off of a service, which exists as long as the stream of its events is open.
func (c *Client) CreateOneOff(ctx context.Context, service string, r oneoff.Request) (*Lines[oneoff.Event], error) {
	return linesOf[oneoff.Event](c.open(ctx, post("/services/"+service+oneoff.RunSuffix, nil, r)))
}

// StartOneOff starts the container of a one-off.
func (c *Client) StartOneOff(ctx context.Context, name string) error {
	return c.do(ctx, post("/services/"+name+oneoff.StartSuffix, nil, nil))
}

// Forward connects to a TCP port of a container. The caller writes to the connection and closes it, but reads from
// the reader. The connection outlives ctx.
func (c *Client) Forward(ctx context.Context, container string, port uint16) (net.Conn, *bufio.Reader, error) {
	return c.upgrade(ctx, forwardRequest(container, port))
}

// CheckForward returns the error with which Forward would be refused. It does not connect to the port.
func (c *Client) CheckForward(ctx context.Context, container string, port uint16) error {
	return c.do(ctx, forwardRequest(container, port))
}

func forwardRequest(container string, port uint16) request {
	return post("/containers/"+container+"/forward", url.Values{"port": {strconv.Itoa(int(port))}}, nil)
}
