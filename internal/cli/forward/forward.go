// Package forward is the client of skep forward: it leads local connections to a port of a service's tasks.
package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// connectTimeout limits the search for a task and the connection to it.
	connectTimeout = time.Minute
	// maxConnections is the number of connections at a time. Further ones wait.
	maxConnections = 1000
)

// Target is a port of a service. It names the service, so that it outlasts a removal and a new deploy.
type Target struct {
	API     *skepclient.Client
	Service string
	Port    uint16
}

// Check returns an error if the service has no ready task, or the user may not connect to it. It opens no connection
// to the port.
func (t Target) Check(ctx context.Context) error {
	return t.tryTasks(ctx, func(ctx context.Context, task extension.Task) error {
		return t.API.CheckForward(ctx, task.Status.ContainerStatus.ContainerID, t.Port)
	})
}

// Serve forwards the connections of a listener until ctx is done, and closes it. It passes the errors of single
// connections to report, which must be safe for concurrent use.
func (t Target) Serve(ctx context.Context, listener net.Listener, report func(error)) error {
	ctx, cancel := context.WithCancel(ctx)
	var connections errgroup.Group
	connections.SetLimit(maxConnections)
	defer func() {
		cancel()
		_ = connections.Wait() // their errors were reported
	}()
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		local, err := listener.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		connections.Go(func() error {
			defer local.Close()
			if err := t.forward(ctx, local); err != nil && ctx.Err() == nil {
				report(err)
			}
			return nil
		})
	}
}

// forward joins a local connection to a task. If the way to the task breaks, it resets the local connection, so that its
// program does not take a part of the data for the whole.
func (t Target) forward(ctx context.Context, local net.Conn) error {
	var remote net.Conn
	var name string
	output := &taskOutput{local: local}
	err := t.tryTasks(ctx, func(ctx context.Context, task extension.Task) (err error) {
		name = t.Service + "." + task.NodeID
		if task.Slot > 0 {
			name = fmt.Sprintf("%s.%d", t.Service, task.Slot)
		}
		remote, output.received, err = t.API.Forward(ctx, task.Status.ContainerStatus.ContainerID, t.Port)
		return err
	})
	if err != nil {
		return err
	}
	defer remote.Close()
	rawstream.Splice(ctx, local, local, remote, output)
	if output.broken != nil {
		return fmt.Errorf("task %s: %w", name, output.broken)
	}
	return nil
}

// taskOutput reads what a task sends. It resets the local connection at an error, before Splice can close it cleanly.
type taskOutput struct {
	received io.Reader
	local    net.Conn
	broken   error
}

func (o *taskOutput) Read(p []byte) (int, error) {
	n, err := o.received.Read(p)
	isEnd := errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrClosed)
	if local, isTCP := o.local.(*net.TCPConn); isTCP && err != nil && !isEnd {
		o.broken = err
		_, _ = local.SetLinger(0), local.Close() // they fail only if it is closed already
	}
	return n, err
}

// tryTasks calls try with each ready task in turn, until it succeeds.
func (t Target) tryTasks(ctx context.Context, try func(context.Context, extension.Task) error) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	tasks, err := t.API.Tasks(ctx, client.Filters{}.Add("service", t.Service).Add("desired-state", "running"))
	if err != nil {
		return err
	}
	var first error
	for _, task := range candidates(tasks) {
		err := try(ctx, task)
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	if first != nil {
		return first
	}
	return fmt.Errorf("%s has no ready task: see docker service ps --no-trunc %[1]s", t.Service)
}

// candidates returns the running tasks in a fixed order, so that a client's connections reach the same one. Tasks that
// have opened none of their declared ports come last: the forwarded port may be another one.
func candidates(tasks []extension.Task) []extension.Task {
	tasks = slices.DeleteFunc(tasks, func(task extension.Task) bool {
		return task.Status.State != swarm.TaskStateRunning || task.Status.ContainerStatus == nil
	})
	rank := func(task extension.Task) int {
		if task.Cause.GetKind() == swarmv1.Cause_NOT_LISTENING_YET {
			return 1
		}
		return 0
	}
	slices.SortFunc(tasks, func(a, b extension.Task) int {
		return cmp.Or(rank(a)-rank(b), a.Slot-b.Slot, a.CreatedAt.Compare(b.CreatedAt))
	})
	return tasks
}
