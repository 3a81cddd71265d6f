// Package snapshots saves stacks to a repository of restic, restores them, and tests that. The manager that gets a request does the
// work, and the leader follows the schedule. Package contents decides what to save and to restore, package catalog has
// the format, and package snapshotapi has the routes.
package snapshots

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/snapshots/contents"
)

const (
	// leaderTimeout limits the wait for the leader. It is long enough for an election.
	leaderTimeout = 30 * time.Second
	pollInterval  = 200 * time.Millisecond
	// maxUploads is the number of stacks that a manager saves at a time. Each takes a process of restic.
	maxUploads = 3
)

// Controller does all work on snapshots of one node. Requests are limited to the access.User in their context.
type Controller struct {
	Config
	turns   turns
	uploads *semaphore.Weighted
	readers *restic.Readers
	// describing keeps the lines about one snapshot together.
	describing sync.Mutex
}

// Config configures a Controller.
type Config struct {
	Node    Node
	Engines Engines
	// Scheduler chooses the homes of restored data.
	Scheduler contents.Scheduler
	// Control returns a client of the node's manager that is limited to the user in the context.
	Control func(context.Context) (swarmv1.ControlClient, error)
	// ControlSocket is that of the node's manager. RunDir and CacheDir are those of restic.Client.
	ControlSocket, RunDir, CacheDir string
	Logger                          *slog.Logger
}

// Node is the node that a Controller runs on. node.Node implements it.
type Node interface {
	Local() node.Local
	Term() (term context.Context, leads bool)
	Store() *store.Store
	CurrentView(context.Context) (*store.View, error)
	Volumes(context.Context) (skepv1.VolumesClient, error)
}

// Engines are the engines of all nodes; see package swarmengine.
type Engines interface {
	Ready(context.Context)
	Volumes() localvolume.Engines
	OnNode(ctx context.Context, nodeID string, request func(context.Context, volumecopy.Node) error) error
	UnpublishedImage(context.Context, *swarmv1.ContainerSpec) images.Unpublished
	SaveImage(context.Context, *swarmv1.ContainerSpec, io.Writer) error
	RestoreImage(ctx context.Context, c *swarmv1.ContainerSpec, givesName bool, write func(io.Writer) error) error
	LastLines(ctx context.Context, t *swarmv1.Task, count int) ([]string, error)
}

// New returns a Controller. It saves nothing by the schedule before Run.
func New(cfg Config) *Controller {
	return &Controller{Config: cfg, uploads: semaphore.NewWeighted(maxUploads), readers: restic.NewReaders()}
}

// Overview returns the settings, and the last snapshot of each stack that the user sees.
func (c *Controller) Overview(ctx context.Context) (snapshot.Overview, error) {
	view, err := c.view(ctx)
	if err != nil {
		return snapshot.Overview{}, err
	}
	o := stackdata.SnapshotOverview(view)
	if !access.UserOf(ctx).IsAdmin() {
		o = snapshot.Overview{Schedule: o.Schedule, Keep: o.Keep, Test: o.Test, Stacks: o.Stacks, Tests: o.Tests}
		isHidden := func(stack string, _ snapshot.Status) bool { return checkStacks(ctx, stack) != nil }
		maps.DeleteFunc(o.Stacks, isHidden)
		maps.DeleteFunc(o.Tests, isHidden)
	}
	return o, nil
}

// Progress is called with the events of a request, possibly by several goroutines at once. The last event is not passed
// to it: the method returns that one, even together with an error.
type Progress func(snapshot.Event)

// Setup changes the repository, the schedule or the retention, or turns snapshots off.
func (c *Controller) Setup(ctx context.Context, r snapshot.SetupRequest, progress Progress) (snapshot.Event, error) {
	j := &job{Controller: c, emit: progress}
	err := j.setup(ctx, r)
	return j.result, err
}

// List lists the snapshots in a repository.
func (c *Controller) List(ctx context.Context, r snapshot.ListRequest, progress Progress) (snapshot.Event, error) {
	j := &job{Controller: c, emit: progress}
	err := j.list(ctx, r)
	return j.result, err
}

// Create saves stacks now.
func (c *Controller) Create(ctx context.Context, r snapshot.CreateRequest, progress Progress) (snapshot.Event, error) {
	j := &job{Controller: c, emit: progress}
	err := j.create(ctx, r)
	return j.result, err
}

// Restore replaces the services and the data of stacks by those of snapshots.
func (c *Controller) Restore(ctx context.Context, r snapshot.RestoreRequest, progress Progress) (snapshot.Event, error) {
	j := &job{Controller: c, emit: progress}
	err := j.restore(ctx, r)
	return j.result, err
}

// Check reads all data in the repository, and records any damage.
func (c *Controller) Check(ctx context.Context, r snapshot.CheckRequest, progress Progress) (snapshot.Event, error) {
	j := &job{Controller: c, emit: progress}
	err := j.check(ctx, r)
	return j.result, err
}

// Test restores the newest snapshots of stacks in isolation, and records whether their services work.
func (c *Controller) Test(ctx context.Context, r snapshot.TestRequest, progress Progress) (snapshot.Event, error) {
	j := &job{Controller: c, emit: progress}
	err := j.test(ctx, r)
	return j.result, err
}

// Export writes files of a snapshot as a tar archive. It calls begin once it has found the snapshot, and writes to the result.
func (c *Controller) Export(ctx context.Context, r snapshot.ExportRequest, begin func(snapshot.Summary) io.Writer) error {
	j := &job{Controller: c, emit: func(snapshot.Event) {}}
	return j.exportFiles(ctx, r, begin)
}

// view returns a state that the leader has just confirmed.
func (c *Controller) view(ctx context.Context) (*store.View, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return c.Node.CurrentView(ctx)
}

// change calls write with the current state and a client that is limited to the user in ctx. It does that again after a
// concurrent change or an election, so write must find out what is left to do.
func (c *Controller) change(ctx context.Context, write func(context.Context, *store.View, swarmv1.ControlClient) error) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	control, err := c.Control(ctx)
	if err != nil {
		return err
	}
	for {
		view, err := c.view(ctx)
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

// checkStacks returns an error unless the user in ctx has all of some stacks. Package userapi checks the role.
func checkStacks(ctx context.Context, stacks ...string) error {
	for _, stack := range stacks {
		if u := access.UserOf(ctx); !u.Sees(map[string]string{swarmv1.LabelStack: stack}) {
			return access.Denied("user %s may not use the stack %.80s", u.Name, stack)
		}
	}
	return nil
}
