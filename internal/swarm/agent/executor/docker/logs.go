package docker

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/loglines"
)

// Logs implements [executor.Executor]. With Follow, it waits for the container to start, and
// resumes after a restart of the engine.
func (e *Executor) Logs(ctx context.Context, t *swarmv1.Task, o *swarmv1.LogSubscriptionOptions, emit func(*swarmv1.LogMessage) error) error {
	options, err := logOptions(o)
	if err != nil {
		return err
	}
	wake, forget := e.watch.on(t.GetId())
	defer forget()
	emitter := loglines.NewEmitter(emit)
	for {
		c, err := e.find(ctx, t)
		if err == nil && c != nil && (!options.Follow || c.State.Status != container.StateCreated) {
			err = e.read(ctx, c, options, emitter)
		}
		switch {
		case emitter.Err() != nil:
			return emitter.Err()
		case err != nil && (!options.Follow || !errdefs.IsUnavailable(err)):
			return err
		case err != nil:
		case c == nil || !options.Follow && c.State.Running:
			return nil
		case !options.Follow || c.State.Status != container.StateCreated && !e.mayLog(ctx, t):
			return emitter.End()
		}
		if position := emitter.Position(); !position.IsZero() {
			options.Since, options.Tail = unixNano(position.Since(o.GetSince().AsTime())), ""
		}
		select {
		case <-wake:
		case <-time.After(unreachablePause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// mayLog reports whether a task may write more. If so, the log stream ended because the engine
// did.
func (e *Executor) mayLog(ctx context.Context, t *swarmv1.Task) bool {
	c, err := e.find(ctx, t)
	return err != nil || c != nil && c.State.Running
}

func logOptions(o *swarmv1.LogSubscriptionOptions) (client.ContainerLogsOptions, error) {
	options := client.ContainerLogsOptions{Timestamps: true, Details: true, Follow: o.GetFollow()}
	for _, stream := range o.GetStreams() {
		options.ShowStdout = options.ShowStdout || stream == swarmv1.LogStream_LOG_STREAM_STDOUT
		options.ShowStderr = options.ShowStderr || stream == swarmv1.LogStream_LOG_STREAM_STDERR
	}
	if !options.ShowStdout && !options.ShowStderr {
		options.ShowStdout, options.ShowStderr = true, true
	}
	switch tail := o.GetTail(); {
	case tail > 0:
		return options, errdefs.ErrInvalidArgument.WithMessage("only the last lines of a log can be selected, not the first ones")
	case tail < 0:
		options.Tail = strconv.FormatInt(-(tail + 1), 10)
	}
	if since := o.GetSince(); since.GetSeconds() != 0 {
		options.Since = unixNano(since.AsTime())
	}
	return options, nil
}

func unixNano(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }

// read emits the log that the engine returns for one request.
func (e *Executor) read(
	ctx context.Context, c *container.InspectResponse, options client.ContainerLogsOptions, emitter *loglines.Emitter,
) error {
	body, err := e.engine.api().ContainerLogs(ctx, c.ID, options)
	if err != nil {
		return engineError(ctx, err)
	}
	defer body.Close()
	return engineError(ctx, emitter.Copy(body, c.Config.Tty))
}
