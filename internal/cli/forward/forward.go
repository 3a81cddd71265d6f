// Package forward is the client of skep forward: it leads local connections to a port of a service's tasks.
package forward

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/containerd/errdefs"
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
	return t.tryTasks(ctx, func(ctx context.Context, container string) error {
		return t.API.CheckForward(ctx, container, t.Port)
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
			var remote net.Conn
			var received *bufio.Reader
			err := t.tryTasks(ctx, func(ctx context.Context, container string) (err error) {
				remote, received, err = t.API.Forward(ctx, container, t.Port)
				return err
			})
			if err == nil {
				defer remote.Close()
				rawstream.Splice(ctx, local, local, remote, received)
			} else if ctx.Err() == nil {
				report(err)
			}
			return nil
		})
	}
}

// tryTasks calls try with the container of each ready task in turn, until it succeeds.
func (t Target) tryTasks(ctx context.Context, try func(ctx context.Context, container string) error) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	tasks, err := t.API.Tasks(ctx, client.Filters{}.Add("service", t.Service).Add("desired-state", "running"))
	if err != nil {
		return err
	}
	var first error
	for _, task := range candidates(tasks) {
		err := try(ctx, task.Status.ContainerStatus.ContainerID)
		switch {
		case err == nil:
			return nil
		case errdefs.IsNotImplemented(err):
			err = fmt.Errorf("%w; skep forward needs skep 0.3.0 or later on the manager and on the task's node", err)
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(first, fmt.Errorf("%s has no ready task: see docker service ps --no-trunc %[1]s", t.Service))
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
