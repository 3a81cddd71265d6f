package networkdb

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// batchDelay is how long changes are collected before they are sent: they seldom come alone.
const batchDelay = 10 * time.Millisecond

var (
	errStopped  = status.Error(codes.Unavailable, "this manager is stopping")
	errNoLeader = status.Error(codes.Unavailable, "this manager has no connection to the leader, so its state may be outdated")
)

// Config configures a [Server]. Store and HasLeader are required.
type Config struct {
	Store *store.Store
	// HasLeader reports whether this manager knows a leader. Without one its state may be outdated.
	HasLeader func() bool
	// CatchUp blocks until the store has all that was committed before the call.
	CatchUp func(context.Context) error
	Logger  *slog.Logger // nil disables logging
}

// Server implements the Networks service of one manager.
type Server struct {
	skepv1.UnimplementedNetworksServer
	cfg     Config
	log     *slog.Logger
	epoch   string
	pace    *rate.Limiter
	packers sync.Pool     // of *packer
	started chan struct{} // closed once state is set
	done    chan struct{} // closed when Run returns

	mu           sync.Mutex // guards the fields below and their contents
	state        *networkState
	followers    map[string]*follower // by node ID
	stateChanged wake.Broadcast       // notified after each change of state
}

var _ skepv1.NetworksServer = (*Server)(nil)

// New returns a server. Calls block until Run has read the store.
func New(cfg Config) *Server {
	return &Server{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), epoch: randomid.New(),
		started: make(chan struct{}), done: make(chan struct{}),
		followers: map[string]*follower{}, pace: rate.NewLimiter(messagesPerSecond, messagesAtOnce),
		packers: sync.Pool{New: func() any { return new(packer) }},
	}
}

// Run follows the store until ctx is canceled, and then ends all streams. It must be called only
// once.
func (s *Server) Run(ctx context.Context) error {
	defer close(s.done)
	for {
		err := panics.Retry(ctx, panics.Work{Name: "compute the state of networks"}, s.follow)
		if ctx.Err() != nil {
			return nil
		}
		if !errors.Is(err, store.ErrLagged) {
			return err
		}
		s.log.Info("missed changes of the store; sending all nodes the complete state of their networks")
	}
}

func (s *Server) follow(ctx context.Context) error {
	view, watch := s.cfg.Store.Watch(store.KindNetwork, store.KindNode, store.KindService, store.KindTask)
	defer watch.Close()
	s.reset(view)
	s.wakeFollowers()
	for {
		commit, err := watch.Next(ctx)
		gathering, cancel := context.WithTimeout(ctx, batchDelay)
		for err == nil {
			s.apply(commit)
			if err = gathering.Err(); err == nil {
				commit, err = watch.Next(gathering)
			}
		}
		cancel()
		s.wakeFollowers()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}

// reset replaces the state by the content of view.
func (s *Server) reset(view *store.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == nil {
		s.state = newNetworkState(view, 0)
		close(s.started)
		return
	}
	s.state = newNetworkState(view, s.state.version)
	for _, f := range s.followers { // including those that no longer need any network
		f.changed.Notify()
	}
}

func (s *Server) apply(c *store.Commit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.apply(c)
}

// wakeFollowers wakes the streams that may have updates.
func (s *Server) wakeFollowers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node := range s.state.takeDirty() {
		if f := s.followers[node]; f != nil {
			f.changed.Notify()
		}
	}
	s.stateChanged.Notify()
}

// ready waits until the store has been read, and returns an error if there is no leader.
func (s *Server) ready(ctx context.Context) error {
	select {
	case <-s.started:
	case <-s.done:
		return errStopped
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	if !s.cfg.HasLeader() {
		return errNoLeader
	}
	return nil
}
