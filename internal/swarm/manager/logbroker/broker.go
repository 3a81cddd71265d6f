// Package logbroker forwards the log output of tasks from their nodes to readers. It runs on the
// leader and stores nothing.
//
// A reader subscribes to the logs of services, tasks or nodes (reader.go, subscription.go). Each node
// that has some of them is asked for its past lines, then for new ones (source.go), and publishes them
// (node.go). Its lines wait in a small queue, from which they are merged by time (queue.go): when that
// is full, the node blocks until the reader continues. If a node does not respond, the reader gets the
// output of the others, and a report (missing.go).
//
// The broker keeps a position for each task, from which a node continues in its next session. The reader
// gets these positions with the lines, and passes them to the next leader.
package logbroker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/leaderstate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

var errStopped = status.Error(codes.Aborted, "this manager is no longer the leader of the swarm: try again")

// Config configures a [Broker]. Logger is optional.
type Config struct {
	Store  *store.Store
	Logger *slog.Logger
}

// Broker implements the LogBroker and Logs services while Run runs.
type Broker struct {
	swarmv1.UnimplementedLogBrokerServer
	swarmv1.UnimplementedLogsServer
	cfg    Config
	leader leaderstate.Value[leaderState] // set while Run runs
}

var (
	_ swarmv1.LogBrokerServer = (*Broker)(nil)
	_ swarmv1.LogsServer      = (*Broker)(nil)
)

// New returns a broker that rejects calls until Run is called.
func New(cfg Config) *Broker {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Broker{cfg: cfg}
}

// Run serves until ctx is canceled, which must happen when this manager stops leading. It may be
// called again.
func (b *Broker) Run(ctx context.Context) error {
	r := newLeaderState(b.cfg.Store)
	defer close(r.done)
	_, watch := b.cfg.Store.Watch(watched...)
	b.leader.Set(r)
	defer b.leader.Set(nil)
	for {
		commit, err := watch.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, store.ErrLagged):
			_, watch = b.cfg.Store.Watch(watched...)
			r.resync()
		case err != nil:
			return err
		default:
			r.onCommit(commit)
		}
	}
}

var watched = []store.Kind{store.KindTask, store.KindNode, store.KindService}

// currentLeader returns the state of the current leadership term. It waits a short time for a term
// that is about to start, and returns errStopped if none does.
func (b *Broker) currentLeader(ctx context.Context) (*leaderState, error) {
	if r := b.leader.Wait(ctx); r != nil {
		return r, nil
	}
	return nil, errStopped
}
