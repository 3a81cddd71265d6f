package skepclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/skep/skep/internal/swarm/model/snapshot"
)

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
