// Package snapshotapi saves stacks to a repository of restic, and restores them; package snapshot has its routes. The
// manager that gets a request does the work, and the leader follows the schedule. Package contents decides what to save
// and to restore, and package catalog has the format.
package snapshotapi

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/api/userapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/node"
)

const (
	// leaderTimeout limits the wait for the leader. It is long enough for an election.
	leaderTimeout = 30 * time.Second
	pollInterval  = 200 * time.Millisecond
)

// Server implements dockerapi.Router.
type Server struct {
	Config
	// writing lets one job at a time write to the repository.
	writing *semaphore.Weighted
}

// Config configures a Server.
type Config struct {
	Node    *node.Node
	Engines Engines
	// ControlSocket is that of the node's manager. RunDir and CacheDir are those of restic.Client.
	ControlSocket, RunDir, CacheDir string
	Logger                          *slog.Logger
}

// Engines are the engines of all nodes; see package swarmengine.
type Engines interface {
	userapi.Engines
	Ready(context.Context)
	OnNode(ctx context.Context, nodeID string, request func(context.Context, volumecopy.Node) error) error
	UnpublishedImage(context.Context, *swarmv1.ContainerSpec) images.Unpublished
	SaveImage(context.Context, *swarmv1.ContainerSpec, io.Writer) error
	RestoreImage(ctx context.Context, c *swarmv1.ContainerSpec, givesName bool, write func(io.Writer) error) error
}

// New returns a Server. It saves nothing by the schedule before Run.
func New(cfg Config) *Server { return &Server{Config: cfg, writing: semaphore.NewWeighted(1)} }

// Routes implements dockerapi.Router.
func (s *Server) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodGet, Path: snapshot.Path, Handler: s.overview},
		{Method: http.MethodPost, Path: snapshot.SetupPath, Handler: streamed(s, (*job).setup)},
		{Method: http.MethodPost, Path: snapshot.ListPath, Handler: streamed(s, (*job).list)},
		{Method: http.MethodPost, Path: snapshot.CreatePath, Handler: streamed(s, (*job).create)},
		{Method: http.MethodPost, Path: snapshot.RestorePath, Handler: streamed(s, (*job).restore)},
		{Method: http.MethodPost, Path: snapshot.CheckPath, Handler: streamed(s, (*job).check)},
	}
}

// view returns a state that the leader has just confirmed.
func (s *Server) view(ctx context.Context) (*store.View, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return s.Node.CurrentView(ctx)
}

// change calls write with the current state and a client that is limited to the user in ctx. It does that again after a
// concurrent change or an election, so write must find out what is left to do.
func (s *Server) change(ctx context.Context, write func(context.Context, *store.View, swarmv1.ControlClient) error) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	control, err := userapi.Node{Node: s.Node, Engines: s.Engines}.Control(ctx)
	if err != nil {
		return err
	}
	for {
		view, err := s.view(ctx)
		mayPass := err != nil
		if err == nil {
			err = write(ctx, view, control)
			mayPass = slices.Contains([]codes.Code{codes.Aborted, codes.Unavailable, codes.AlreadyExists}, status.Code(err))
		}
		if !mayPass || backoff.Sleep(ctx, pollInterval) != nil {
			return plain(err)
		}
	}
}

// plain returns an error without the prefix of gRPC.
func plain(err error) error {
	if refusal, isGRPC := status.FromError(err); isGRPC && err != nil && !errdefs.IsPermissionDenied(err) {
		return errors.New(refusal.Message())
	}
	return err
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	view, err := s.view(r.Context())
	if err != nil {
		return err
	}
	o := volumes.SnapshotOverview(view)
	if !access.UserOf(r.Context()).IsAdmin() {
		o = snapshot.Overview{Schedule: o.Schedule, Keep: o.Keep, Stacks: o.Stacks}
		maps.DeleteFunc(o.Stacks, func(stack string, _ snapshot.Status) bool { return checkStacks(r.Context(), stack) != nil })
	}
	return dockerapi.WriteJSON(w, http.StatusOK, o)
}

// checkStacks returns an error unless the user in ctx has all of some stacks. Package userapi checks the role.
func checkStacks(ctx context.Context, stacks ...string) error {
	for _, stack := range stacks {
		if u := access.UserOf(ctx); !u.Sees(map[string]string{swarmv1.LabelStack: stack}) {
			return access.Denied("user %s may not use the stack %.80s", u.Name, stack)
		}
	}
	return nil
}
