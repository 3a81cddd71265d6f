package runclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/oneoff"
)

// An engine buffers engineBuffer bytes for a reader. If that is full when the container exits, it waits for
// enginePatience, and then discards what is left in the container's pipes without any error.
const (
	engineBuffer   = 1_000_000
	enginePatience = 2 * time.Second
)

var errDiscarded = errors.New("the command has ended while its output was not being read, " +
	"and Docker may have discarded the end of it; write the output to a file first")

// meteredReader records how much was read, and when.
type meteredReader struct {
	io.Reader
	total    int64
	lastRead time.Time
}

func (m *meteredReader) Read(p []byte) (int, error) {
	n, err := m.Reader.Read(p)
	if n > 0 {
		m.total, m.lastRead = m.total+int64(n), time.Now()
	}
	return n, err
}

// checkBacklog returns an error if the engine may have discarded output: it has reported the exit late, and output
// has arrived long after that exit. reported is when the last event has arrived.
func (c *Client) checkBacklog(ctx context.Context, output *meteredReader, last oneoff.Event, reported time.Time) error {
	if output.total < engineBuffer {
		return nil
	}
	found, err := c.Docker.ContainerInspect(ctx, last.TaskID, client.ContainerInspectOptions{})
	if err != nil || found.Container.State == nil {
		return errLost
	}
	finished, err := time.Parse(time.RFC3339Nano, found.Container.State.FinishedAt)
	if err != nil {
		return fmt.Errorf("read the time of the container's exit: %w", err)
	}
	delay := last.EndedAt.Sub(finished) // both are by the node's clock
	exited := reported.Add(-delay)
	if delay >= enginePatience && output.lastRead.Sub(exited) > enginePatience/2 {
		return errDiscarded
	}
	return nil
}
