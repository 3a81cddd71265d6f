package control

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/runoptions"
)

// Server implements the Control service. It changes the store only while this manager is the
// leader; other managers must forward requests to the leader.
//
// Request messages are copied before they are stored. Response messages may be shared with the
// store and must not be modified.
type Server struct {
	swarmv1.UnimplementedControlServer

	store    *store.Store
	raft     Raft
	nextRoot func(context.Context, *swarmv1.Cluster, *swarmv1.ClusterSpec) (*swarmv1.RootCA, error)
	newToken func(rootBundle []byte) string
	options  runoptions.Policy
	volumes  localvolume.Settings
	patience time.Duration
	log      *slog.Logger
}

var _ swarmv1.ControlServer = (*Server)(nil)

// Config configures a Server. Patience and Logger are optional.
type Config struct {
	Store *store.Store
	Raft  Raft

	// NextRoot returns the cluster's root CA after spec has replaced its spec; it may call an
	// external authority. Its errors are gRPC statuses.
	NextRoot func(ctx context.Context, c *swarmv1.Cluster, spec *swarmv1.ClusterSpec) (*swarmv1.RootCA, error)
	// NewToken returns a new join token for the swarm with this root.
	NewToken func(rootBundle []byte) string

	// RunOptions says which options of docker run services may have. The zero value allows all.
	RunOptions runoptions.Policy
	Volumes    localvolume.Settings

	// Patience is how long a read or write waits for a majority of the managers. Zero means 10 s,
	// which is long enough for an election.
	Patience time.Duration
	Logger   *slog.Logger
}

// Raft gives access to the managers' Raft cluster.
type Raft interface {
	// Barrier blocks until the store has everything that was committed when it was called. It fails
	// if no majority responds.
	Barrier(ctx context.Context) error
	// Managers returns the status of each member by node ID. It does not block.
	Managers() map[string]*swarmv1.ManagerStatus
	// CanRemove returns an error if the other members would have no quorum without this one.
	CanRemove(raftID uint64) error
}

// New returns a Server.
func New(cfg Config) *Server {
	s := &Server{
		store:    cfg.Store,
		raft:     cfg.Raft,
		nextRoot: cfg.NextRoot,
		newToken: cfg.NewToken,
		options:  cfg.RunOptions,
		volumes:  cfg.Volumes,
		patience: cfg.Patience,
		log:      cfg.Logger,
	}
	if s.patience == 0 {
		s.patience = 10 * time.Second
	}
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	return s
}

// view returns a view of the store that includes everything committed before the call.
func (s *Server) view(ctx context.Context) (*store.View, error) {
	ctx, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	if err := s.raft.Barrier(ctx); err != nil {
		s.log.Debug("a read found no majority of the managers", "error", err)
		return nil, s.noMajorityError(err)
	}
	return s.store.View(), nil
}

// update changes the store in one transaction.
func (s *Server) update(ctx context.Context, f func(tx *store.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	return s.toStatus(s.store.Update(ctx, f))
}
