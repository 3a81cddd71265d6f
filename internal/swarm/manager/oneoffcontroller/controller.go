// Package oneoffcontroller creates, starts and expires the one-offs of skep run; see package oneoff. It runs only on
// the leader.
package oneoffcontroller

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// LeaseTime is how long a one-off outlives its last renewal. A new leader begins all leases again.
	LeaseTime = 20 * time.Second
	// RenewInterval is the time between two renewals.
	RenewInterval = LeaseTime / 5
)

// Controller implements the OneOffs service.
type Controller struct {
	skepv1.UnimplementedOneOffsServer

	store    *store.Store
	validate func(*swarmv1.Service) error
	created  wake.Signal

	mu      sync.Mutex
	renewed map[string]time.Time // by the name of a one-off; guarded by mu
}

// New returns a Controller. validate returns a gRPC status for a job that must not be stored.
func New(s *store.Store, validate func(*swarmv1.Service) error) *Controller {
	return &Controller{store: s, validate: validate, created: wake.New(), renewed: map[string]time.Time{}}
}

// Create stores a job together with its task. The orchestrator creates no tasks for it, so a command never runs twice.
func (c *Controller) Create(ctx context.Context, r *skepv1.CreateOneOffRequest) (*skepv1.CreateOneOffResponse, error) {
	var task *swarmv1.Task
	err := c.update(ctx, func(tx *store.Tx) error {
		service := tx.Services.ByName(r.GetService())
		if service == nil || skeplabel.IsOneOff(service) {
			return status.Errorf(codes.NotFound, "service %s not found", r.GetService())
		}
		spec, err := derive(tx.View, service, r)
		if err != nil {
			return err
		}
		job := &swarmv1.Service{
			Id: randomid.New(), Spec: spec, SpecVersion: &swarmv1.Version{},
			JobStatus: &swarmv1.JobStatus{JobIteration: &swarmv1.Version{}, LastExecution: timestamppb.Now()},
		}
		if err := c.validate(job); err != nil {
			return err
		}
		if err := tx.Create(job); err != nil {
			return err
		}
		task = tasks.Template(tx.Cluster(), job, time.Now())
		task.DesiredState = swarmv1.TaskState_READY
		tasks.SetID(task)
		return tx.Create(task)
	})
	c.created.Notify() // even after an error, the transaction may have been committed
	if err != nil {
		return nil, err
	}
	name := task.GetServiceAnnotations().GetName()
	return &skepv1.CreateOneOffResponse{ServiceId: task.GetServiceId(), TaskId: task.GetId(), Name: name}, nil
}

// Start lets the task of a one-off start. It does nothing if the task has started or was stopped.
func (c *Controller) Start(ctx context.Context, r *skepv1.OneOffRequest) (*skepv1.OneOffResponse, error) {
	return &skepv1.OneOffResponse{}, c.update(ctx, func(tx *store.Tx) error {
		job := tx.Services.ByName(r.GetName())
		if !skeplabel.IsOneOff(job) {
			return status.Errorf(codes.NotFound, "%s is not a command of skep run, or has ended", r.GetName())
		}
		all := slices.Collect(tx.Tasks.ByService(job.GetId()))
		if len(all) == 0 || all[0].GetDesiredState() != swarmv1.TaskState_READY {
			return nil
		}
		if !tasks.Prepared(all[0]) {
			return refuse("%s has no container yet", r.GetName())
		}
		if err := checkNode(tx.Nodes.Get(all[0].GetNodeId())); err != nil { // it may have joined since Create
			return err
		}
		task := store.Copy(all[0])
		task.DesiredState = tasks.RunState(job)
		return tx.Update(task)
	})
}

// Renew extends a lease.
func (c *Controller) Renew(_ context.Context, r *skepv1.OneOffRequest) (*skepv1.OneOffResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.renewed[r.GetName()]; known {
		c.renewed[r.GetName()] = time.Now()
	}
	return &skepv1.OneOffResponse{}, nil
}

// Run removes the one-offs whose leases have expired, until ctx is canceled.
func (c *Controller) Run(ctx context.Context) error {
	c.mu.Lock()
	clear(c.renewed) // another leader has received the renewals since the last term
	c.mu.Unlock()
	for {
		expired, count := c.checkLeases(time.Now())
		for _, job := range expired {
			if err := c.remove(ctx, job.GetId()); err != nil {
				return err
			}
		}
		var next <-chan time.Time
		if count > 0 {
			next = time.After(RenewInterval)
		}
		select {
		case <-next:
		case <-c.created:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// checkLeases begins a lease for each new one-off. It returns the expired ones, and the number of all.
func (c *Controller) checkLeases(now time.Time) (expired []*swarmv1.Service, count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	current := map[string]time.Time{}
	for job := range c.store.View().Services.Unordered() {
		if !skeplabel.IsOneOff(job) {
			continue
		}
		renewed, known := c.renewed[nameOf(job)]
		if !known {
			renewed = now
		}
		current[nameOf(job)] = renewed
		if now.Sub(renewed) >= LeaseTime {
			expired = append(expired, job)
		}
	}
	c.renewed = current
	return expired, len(current)
}

func (c *Controller) remove(ctx context.Context, id string) error {
	return c.store.Update(ctx, func(tx *store.Tx) error {
		if job := tx.Services.Get(id); job != nil {
			return tx.Delete(job)
		}
		return nil
	})
}

// update runs a transaction, and returns its error as a gRPC status. It ignores the cancellation of ctx: the lease
// of a one-off that is committed after its client has left would not begin.
func (c *Controller) update(ctx context.Context, f func(*store.Tx) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), LeaseTime)
	defer cancel()
	err := c.store.Update(ctx, f)
	if _, isStatus := status.FromError(err); isStatus {
		return err
	}
	return status.Errorf(codes.Unavailable, "the managers could not store the command: %v; try again", err)
}

func refuse(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

func nameOf(s *swarmv1.Service) string { return s.GetSpec().GetAnnotations().GetName() }
