package state

import (
	"context"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// joinTimeout is how long a request waits for the first contact with the engines of new nodes.
	joinTimeout      = 5 * time.Second
	joinPollInterval = 10 * time.Millisecond
)

// Joining returns the nodes of a swarm that are up, and to which the first connection is still in progress.
func (c *Cluster) Joining() (joining []*Member) {
	for _, m := range c.Members() {
		if m.isJoining() {
			joining = append(joining, m)
		}
	}
	return joining
}

func (m *Member) isJoining() bool {
	if m.Answers() || !m.isUp() {
		return false
	}
	s := m.Status()
	return s.State == engine.Pending && s.Err == nil
}

// AwaitJoined blocks until the first connection to each member has succeeded or failed, for at most joinTimeout.
func AwaitJoined(ctx context.Context, members []*Member) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for _, m := range members {
		for m.isJoining() {
			if backoff.Sleep(ctx, joinPollInterval) != nil {
				return
			}
		}
		m.AwaitObserver() // which adds it to the nodes for placement
	}
}

// Unreached returns the names of the nodes of a swarm with a pending engine. Placement knows nothing about them.
func (c *Cluster) Unreached() (names []string) {
	for _, m := range c.Members() {
		if at := m.attributes.Load(); at != nil && m.State() == engine.Pending {
			names = append(names, at.Name)
		}
	}
	return names
}
