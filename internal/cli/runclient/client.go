// Package runclient is the client's side of skep run and skep exec. Package oneoff describes the former.
package runclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/oneoff"
)

const (
	// exitInterrupted is the exit code after a signal, as shells have it for SIGINT.
	exitInterrupted = 130
	// quietTime is how long a wait must last before its reason is printed.
	quietTime = 2 * time.Second
)

var errLost = errors.New("the connection to the command was lost; its output and its work may be incomplete")

// Client runs one-offs.
type Client struct {
	Docker   *skepclient.Client
	In       io.Reader
	Out, Err io.Writer
}

// Run runs a one-off of a service, and returns its exit code. If an error comes with the code 0, the result is unknown.
// Canceling ctx stops the command. A goroutine may go on reading c.In.
func (c *Client) Run(ctx context.Context, service string, r oneoff.Request) (code int, err error) {
	hold, release := context.WithCancel(ctx)
	defer release()
	events, err := c.create(hold, service, r)
	if err == nil {
		code, err = c.follow(hold, events, r.Tty)
	}
	if ctx.Err() != nil {
		return exitInterrupted, nil
	}
	return code, err
}

// create creates a one-off, which exists until ctx is canceled. The channel is closed if the connection breaks.
func (c *Client) create(ctx context.Context, service string, r oneoff.Request) (<-chan oneoff.Event, error) {
	lines, err := c.Docker.CreateOneOff(ctx, service, r)
	if err != nil {
		return nil, err
	}
	events := make(chan oneoff.Event)
	go func() {
		defer close(events)
		defer lines.Close()
		for {
			event, err := lines.Next()
			if err != nil {
				return
			}
			select {
			case events <- event:
			case <-ctx.Done():
				return
			}
		}
	}()
	return events, nil
}

func (c *Client) follow(ctx context.Context, events <-chan oneoff.Event, tty bool) (code int, err error) {
	event, err := c.awaitContainer(events)
	if err != nil || event.ExitCode != nil {
		return resultOf(event, err)
	}
	if event.Message != "" {
		c.print("warning: " + event.Message)
	}
	s, err := c.attach(ctx, event.TaskID, tty)
	if err != nil {
		return 0, fmt.Errorf("attach to the container: %w", err)
	}
	defer s.close()
	if err := c.Docker.StartOneOff(ctx, event.Name); err != nil {
		return 0, err
	}
	if code, err = c.awaitEnd(ctx, events, s); err != nil {
		err = fmt.Errorf("task %s on %s: %w", event.Name, event.Node, err)
	}
	return code, err
}

// awaitContainer returns the first event that is not about a wait, and prints why it waits.
func (c *Client) awaitContainer(events <-chan oneoff.Event) (oneoff.Event, error) {
	var reason string
	var isLong <-chan time.Time
	for {
		select {
		case event, open := <-events:
			if !open {
				return event, errors.New("the connection to the manager was lost; the command has not started")
			}
			if event.Waiting == "" {
				return event, nil
			}
			reason, isLong = event.Waiting, time.After(quietTime)
		case <-isLong:
			c.print("waiting: " + reason)
		}
	}
}

// awaitEnd returns the result of a started command, once all its output is written.
func (c *Client) awaitEnd(ctx context.Context, events <-chan oneoff.Event, s *session) (code int, err error) {
	var last oneoff.Event
	var reported time.Time
	for output := s.output; output != nil || last.ExitCode == nil; {
		select {
		case event, open := <-events:
			if !open && ctx.Err() != nil && output != nil {
				return 0, c.awaitStop(s)
			}
			if !open {
				return 0, errLost
			}
			if event.Aborted {
				return resultOf(event, nil)
			}
			last, reported = event, time.Now()
		case err := <-output:
			if err != nil {
				return 0, err
			}
			output = nil
		case err := <-s.lost:
			return 0, fmt.Errorf("%w: %w", errLost, err)
		}
	}
	if len(s.lost) > 0 {
		return 0, errLost
	}
	return resultOf(last, c.checkBacklog(ctx, s.read, last, reported))
}

// awaitStop blocks until a command that was interrupted has ended, so that its last output is not lost.
func (c *Client) awaitStop(s *session) error {
	for isLong := time.After(quietTime); ; {
		select {
		case <-isLong:
			c.print("the command is being stopped; press Ctrl+C again to leave that to the swarm")
		case err := <-s.output:
			return err
		case err := <-s.lost:
			return err
		}
	}
}

func resultOf(last oneoff.Event, err error) (int, error) {
	switch {
	case err != nil:
		return 0, err
	case last.Message != "":
		return *last.ExitCode, errors.New(last.Message)
	}
	return *last.ExitCode, nil
}

func (c *Client) print(text string) { fmt.Fprintln(c.Err, "skep: "+words.Printable(text)) }
