package skepclient

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/multiengine/info"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/drainstatus"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/netreport"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/wire"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// Identify pings the API. It returns the server's name and version, such as "skep 1.2", and its role in a swarm.
func (c *Client) Identify(ctx context.Context) (server, role string, _ error) {
	resp, err := c.send(ctx, c.shared, get("/_ping", nil))
	_, err = decode[noResult](resp, err)
	return resp.server(), resp.header.Get("Swarm"), err
}

func (r response) server() string {
	server, _, _ := strings.Cut(r.header.Get("Server"), " ")
	return strings.Replace(server, "/", " ", 1)
}

// WatchLine is a line of a watch. Its task has only the fields that lists need.
type WatchLine = wire.WatchLine[extension.Task]

// Watch returns a stream with all objects of the swarm and their changes, and the manager's name and version.
func (c *Client) Watch(ctx context.Context) (_ *Lines[WatchLine], server string, _ error) {
	resp, err := c.open(ctx, get(wire.WatchPath, nil))
	lines, err := linesOf[WatchLine](resp, err)
	return lines, resp.server(), err
}

// Engines returns the engines of skep manage.
func (c *Client) Engines(ctx context.Context) ([]info.EngineSummary, error) {
	return call[[]info.EngineSummary](ctx, c, get(info.EnginesPath, nil))
}

// Doctor returns the report of skep doctor.
func (c *Client) Doctor(ctx context.Context) (doctorreport.Report, error) {
	report, err := call[doctorreport.Report](ctx, c, get(doctorreport.Path, nil))
	if err == nil && len(report.Nodes) == 0 { // any JSON object would pass as a report without faults
		err = errors.New("the report has no nodes")
	}
	return report, err
}

// Status returns the answer of skep status.
func (c *Client) Status(ctx context.Context) (*swarmstatus.Status, error) {
	status, err := call[swarmstatus.Status](ctx, c, get(swarmstatus.Path, nil))
	if err != nil {
		return nil, err
	}
	if len(status.Nodes) == 0 { // any JSON object would pass as a status without faults
		return nil, errors.New("the status has no nodes")
	}
	return &status, nil
}

// NetworkReport examines the networks of a node, or else those of the server. With mend, it also repairs them.
func (c *Client) NetworkReport(ctx context.Context, node string, mend bool) (netreport.Report, error) {
	query := url.Values{}
	if node != "" {
		query.Set("node", node)
	}
	if mend {
		return call[netreport.Report](ctx, c, post(netreport.Path, query, nil))
	}
	return call[netreport.Report](ctx, c, get(netreport.Path, query))
}

// PlanDrain returns what a drain of a node would do. The node is asked about its data.
func (c *Client) PlanDrain(ctx context.Context, nodeID string, keepData bool) (drainstatus.Status, error) {
	query := url.Values{"losses": {"true"}, "volumes": {strconv.FormatBool(!keepData)}}
	return call[drainstatus.Status](ctx, c, get(drainstatus.Path+"/"+nodeID, query))
}

// Drain begins the drain of a node. With keepData, no data moves. It fails if the node has changed since it was read.
func (c *Client) Drain(ctx context.Context, n swarm.Node, keepData bool) error {
	labels := map[string]string{}
	maps.Copy(labels, n.Spec.Labels)
	delete(labels, skeplabel.KeepData)
	if keepData {
		labels[skeplabel.KeepData] = "true"
	}
	n.Spec.Availability = swarm.NodeAvailabilityDrain
	n.Spec.Labels = labels
	_, err := c.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: n.Spec})
	return err
}

// DrainStatus returns how far the drain of a node has got.
func (c *Client) DrainStatus(ctx context.Context, nodeID string) (drainstatus.Status, error) {
	return call[drainstatus.Status](ctx, c, get(drainstatus.Path+"/"+nodeID, nil))
}

// DrainForShutdown ends all tasks of the server's own node, and waits for that.
func (c *Client) DrainForShutdown(ctx context.Context) error {
	return c.do(ctx, post(drainstatus.Path, nil, nil))
}

// Listen changes the addresses of the server's manager while it runs.
func (c *Client) Listen(ctx context.Context, r wire.ListenRequest) error {
	return c.do(ctx, post("/swarm/listen", nil, r))
}

// Reconnect has the manager pass the managers' addresses to the nodes at addrs.
func (c *Client) Reconnect(ctx context.Context, addrs []string) (wire.Reconnected, error) {
	return call[wire.Reconnected](ctx, c, post("/swarm/reconnect", url.Values{"addr": addrs}, nil))
}

// Receivers returns the receivers of notifications, without their URLs.
func (c *Client) Receivers(ctx context.Context) ([]receiver.Queue, error) {
	return call[[]receiver.Queue](ctx, c, get(receiver.Path, nil))
}

// AddReceiver stores a receiver if it accepts a test message. A slow server may take minutes.
func (c *Client) AddReceiver(ctx context.Context, r receiver.Receiver) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, receiver.MaxSendTime+defaultTimeout)
	defer cancel()
	return call[string](ctx, c, post(receiver.Path, nil, r))
}

// TestReceiver sends a test message to a receiver. A slow server may take minutes.
func (c *Client) TestReceiver(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, receiver.MaxSendTime+defaultTimeout)
	defer cancel()
	return c.do(ctx, post(receiver.Path+"/"+name+"/test", nil, nil))
}

// RemoveReceiver removes a receiver, and the messages that wait for it.
func (c *Client) RemoveReceiver(ctx context.Context, name string) error {
	return c.do(ctx, request{method: http.MethodDelete, path: receiver.Path + "/" + name})
}
