package runclient

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// exitPatience is how long an engine may take to record the end of a command whose output has ended.
	exitPatience     = 10 * time.Second
	exitPollInterval = 20 * time.Millisecond
)

// Exec runs a command in a running container, and returns its exit code. If an error comes with the code 0, the result is unknown.
// Canceling ctx ends the connection; Docker's API cannot stop such a command. A goroutine may go on reading c.In.
func (c *Client) Exec(ctx context.Context, containerRef string, options client.ExecCreateOptions) (code int, _ error) {
	options.AttachStdin = true
	options.AttachStdout = true
	options.AttachStderr = true
	made, err := c.Docker.ExecCreate(ctx, containerRef, options)
	if err != nil {
		return 0, err
	}
	stream, err := c.Docker.Streams.ExecAttach(ctx, made.ID, client.ExecAttachOptions{TTY: options.TTY})
	if err != nil {
		return 0, fmt.Errorf("attach to the command: %w", err)
	}
	var resize resizeFunc
	if options.TTY {
		resize = func(ctx context.Context, size client.ContainerResizeOptions) error {
			_, err := c.Docker.ExecResize(ctx, made.ID, client.ExecResizeOptions(size))
			return err
		}
	}
	// As for a one-off, this request fails if the connection to the container's engine breaks.
	watch := func(ctx context.Context) <-chan error {
		return c.Docker.Streams.ContainerWait(ctx, containerRef, client.ContainerWaitOptions{Condition: container.WaitConditionRemoved}).Error
	}
	s, err := c.connect(ctx, stream.HijackedResponse, resize, watch)
	if err != nil {
		return 0, err
	}
	defer s.close()
	select {
	case err = <-s.output:
	case cause := <-s.lost:
		err = fmt.Errorf("%w: %w", errLost, cause)
	case <-ctx.Done():
		return exitInterrupted, nil
	}
	if err != nil {
		return 0, err
	}
	code, err = c.exitCodeOf(ctx, made.ID)
	if len(s.lost) > 0 {
		return 0, errLost
	}
	return code, err
}

// exitCodeOf returns the exit code of a command whose output has ended. If the command goes on, its stream has broken.
func (c *Client) exitCodeOf(ctx context.Context, execID string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, exitPatience)
	defer cancel()
	for {
		state, err := c.Docker.ExecInspect(ctx, execID, client.ExecInspectOptions{})
		if err != nil {
			return 0, fmt.Errorf("%w: %w", errLost, err)
		}
		if !state.Running {
			return state.ExitCode, nil
		}
		if backoff.Sleep(ctx, exitPollInterval) != nil {
			return 0, errLost
		}
	}
}

// ExecDetached starts a command in a running container, and does not wait for it.
func (c *Client) ExecDetached(ctx context.Context, containerRef string, options client.ExecCreateOptions) error {
	made, err := c.Docker.ExecCreate(ctx, containerRef, options)
	if err != nil {
		return err
	}
	_, err = c.Docker.ExecStart(ctx, made.ID, client.ExecStartOptions{Detach: true})
	return err
}
