package skepclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// History returns the last deploys of a stack.
func (c *Client) History(ctx context.Context, stack string) (history.History, error) {
	return call[history.History](ctx, c, get(history.Path(stack), nil))
}

// Release returns the services that a stack had after one of its deploys.
func (c *Client) Release(ctx context.Context, stack string, number int) (history.Release, error) {
	return call[history.Release](ctx, c, get(fmt.Sprint(history.Path(stack), "/", number), nil))
}

// BeginDeploy adds a deploy to the history of a stack, and returns it with its number.
func (c *Client) BeginDeploy(ctx context.Context, stack string, d history.Deploy) (history.Deploy, error) {
	return call[history.Deploy](ctx, c, post(history.Path(stack), nil, d))
}

// EndDeploy records the outcome of a deploy.
func (c *Client) EndDeploy(ctx context.Context, stack string, number int, end history.End) error {
	return c.do(ctx, post(fmt.Sprint(history.Path(stack), "/", number), nil, end))
}

// JoinQueue returns a ticket for the last place in the queue of a stack's deploys.
func (c *Client) JoinQueue(ctx context.Context, stack string) (history.Ticket, error) {
	return call[history.Ticket](ctx, c, post(history.QueuePath(stack), nil, nil))
}

// RenewTicket keeps a place in the queue, and returns the tickets that are ahead of it.
func (c *Client) RenewTicket(ctx context.Context, stack, id string) ([]history.Ticket, error) {
	return call[[]history.Ticket](ctx, c, request{method: http.MethodPut, path: history.QueuePath(stack) + "/" + id})
}

// LeaveQueue removes a ticket.
func (c *Client) LeaveQueue(ctx context.Context, stack, id string) error {
	return c.do(ctx, request{method: http.MethodDelete, path: history.QueuePath(stack) + "/" + id})
}

// Snapshots returns the settings of snapshots, and the last one of each stack.
func (c *Client) Snapshots(ctx context.Context) (snapshot.Overview, error) {
	return call[snapshot.Overview](ctx, c, get(snapshot.Path, nil))
}

// PostSnapshots sends a request of package snapshot to its path. It calls show for each event, and returns the last one.
func (c *Client) PostSnapshots(ctx context.Context, path string, body any, show func(snapshot.Event)) (snapshot.Event, error) {
	resp, err := c.open(ctx, post(path, nil, body))
	if err != nil {
		return snapshot.Event{}, err
	}
	defer resp.Close()
	for events := json.NewDecoder(resp); ; {
		var e snapshot.Event
		if err := events.Decode(&e); err != nil {
			return e, fmt.Errorf("the connection to %s broke before the end (%w); the command can be repeated", c, err)
		}
		show(e)
		if e.Error != "" {
			return e, errors.New(e.Error)
		}
		if e.Done {
			return e, nil
		}
	}
}

// ExportSnapshot gets files of a snapshot as a tar archive. read must read that to its end.
func (c *Client) ExportSnapshot(ctx context.Context, r snapshot.ExportRequest, read func(snapshot.Summary, io.Reader) error) error {
	resp, err := c.open(ctx, post(snapshot.ExportPath, nil, r))
	if err != nil {
		return err
	}
	defer resp.Close()
	var about snapshot.Summary
	if err := json.Unmarshal([]byte(resp.header.Get(snapshot.ExportHeader)), &about); err != nil {
		return fmt.Errorf("read the manager's response: %w", err)
	}
	if err := read(about, resp); err != nil {
		return fmt.Errorf("the archive is incomplete: %w", err)
	}
	var result snapshot.Event
	if err := json.Unmarshal([]byte(resp.trailer.Get(snapshot.ExportTrailer)), &result); err != nil {
		return errors.New("the archive may be incomplete: the manager has not confirmed its end")
	}
	if result.Error != "" {
		return errors.New("the archive is incomplete: " + result.Error)
	}
	return nil
}
