package runclient

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/term"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// resizeInterval is how often the size of a terminal is checked. Windows has no signal for its changes.
	resizeInterval = 200 * time.Millisecond
	// firstResizeInterval applies until the container runs, and so accepts a size.
	firstResizeInterval = 20 * time.Millisecond
	// noDetachKeys replaces Ctrl+P Ctrl+Q, which the command is to receive, by bytes that UTF-8 does not have.
	noDetachKeys = "\xff,\xff"
)

// session is a connection to the standard streams of a container.
type session struct {
	// output receives nil when the output has ended, or why it is incomplete.
	output chan error
	// read may be used once output has delivered its value.
	read *meteredReader
	// lost receives a value if the connection to the container's engine breaks.
	lost  <-chan error
	close func()
}

// HasTerminal reports whether the input and the output are terminals.
func (c *Client) HasTerminal() bool { return term.IsTerminal(fd(c.In)) && term.IsTerminal(fd(c.Out)) }

// fd returns the descriptor of a stream, or -1 if it is no file.
func fd(stream any) int {
	if f, ok := stream.(*os.File); ok {
		return int(f.Fd())
	}
	return -1
}

// attach connects the client's streams to the container of a task. The session outlives ctx.
func (c *Client) attach(ctx context.Context, taskID string, tty bool) (*session, error) {
	stream, err := c.Docker.Streams.ContainerAttach(ctx, taskID, client.ContainerAttachOptions{
		Stream: true, Stdin: true, Stdout: true, Stderr: true, DetachKeys: noDetachKeys,
	})
	if err != nil {
		return nil, err
	}
	var resize resizeFunc
	if tty {
		resize = func(ctx context.Context, size client.ContainerResizeOptions) error {
			_, err := c.Docker.ContainerResize(ctx, taskID, size)
			return err
		}
	}
	// A raw stream that breaks behind the manager can look like one that ends. This request takes the same way, and fails then.
	watch := func(ctx context.Context) <-chan error {
		return c.Docker.Streams.ContainerWait(ctx, taskID, client.ContainerWaitOptions{Condition: container.WaitConditionRemoved}).Error
	}
	return c.connect(ctx, stream.HijackedResponse, resize, watch)
}

// resizeFunc sets the size of the terminal at the other end of a stream.
type resizeFunc func(context.Context, client.ContainerResizeOptions) error

// connect connects the client's streams to a raw stream. resize is nil without a terminal. watch returns session.lost.
func (c *Client) connect(
	ctx context.Context, stream client.HijackedResponse, resize resizeFunc, watch func(context.Context) <-chan error,
) (*session, error) {
	tty := resize != nil
	restore := func() {}
	if tty {
		state, err := term.MakeRaw(fd(c.In))
		if err != nil {
			stream.Close()
			return nil, err
		}
		restore = func() { _ = term.Restore(fd(c.In), state) } // fails if the terminal is gone
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s := &session{output: make(chan error, 1), read: &meteredReader{Reader: stream.Reader}, lost: watch(ctx)}
	s.close = func() { cancel(); stream.Close(); restore() }
	go func() {
		_, _ = io.Copy(stream.Conn, c.In) // a command need not read all its input
		_ = stream.CloseWrite()
	}()
	go func() {
		if !tty {
			s.output <- demultiplex(c.Out, c.Err, s.read)
			return
		}
		go c.followSize(ctx, resize)
		_, err := io.Copy(c.Out, s.read)
		s.output <- err
	}()
	return s, nil
}

// followSize gives the container's terminal the size of the client's until ctx is canceled.
func (c *Client) followSize(ctx context.Context, resize resizeFunc) {
	var current client.ContainerResizeOptions
	for pause := firstResizeInterval; backoff.Sleep(ctx, pause) == nil; {
		width, height, err := term.GetSize(fd(c.Out))
		size := client.ContainerResizeOptions{Width: uint(width), Height: uint(height)}
		if err != nil || size == current {
			continue
		}
		if resize(ctx, size) == nil {
			current, pause = size, resizeInterval
		}
	}
}

// demultiplex copies the frames of a stream. Unlike stdcopy.StdCopy, it fails if the last one is incomplete.
func demultiplex(stdout, stderr io.Writer, stream io.Reader) error {
	for {
		var header [8]byte
		if _, err := io.ReadFull(stream, header[:]); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return errLost
		}
		to := stdout
		switch stdcopy.StdType(header[0]) {
		case stdcopy.Stderr:
			to = stderr
		case stdcopy.Systemerr:
			return errLost
		}
		if _, err := io.CopyN(to, stream, int64(binary.BigEndian.Uint32(header[4:]))); errors.Is(err, io.EOF) {
			return errLost
		} else if err != nil {
			return fmt.Errorf("copy the command's output: %w", err)
		}
	}
}
