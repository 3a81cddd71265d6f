package orchestrator

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Orchestrator reconciles all services. It runs on the leader.
type Orchestrator struct {
	store      *store.Store
	blocks     func(view *store.View, old, next *swarmv1.Task) bool
	log        *slog.Logger
	workspaces sync.Pool // of *workspace; a pool, so that unused memory is released
}

// Config configures an Orchestrator. Logger is optional.
type Config struct {
	Store *store.Store
	// Blocks is the scheduler's method of that name. A start-first update stops an old task early if it
	// blocks the next one.
	Blocks func(view *store.View, old, next *swarmv1.Task) bool
	Logger *slog.Logger
}

// New returns an Orchestrator. It does nothing until Run is called.
func New(cfg Config) *Orchestrator {
	o := &Orchestrator{store: cfg.Store, blocks: cfg.Blocks, log: cfg.Logger, workspaces: sync.Pool{New: func() any { return &workspace{} }}}
	if o.log == nil {
		o.log = slog.New(slog.DiscardHandler)
	}
	return o
}

// Run reconciles services until ctx is done, and then returns nil. An error means that a change was
// not stored, or may not have been; Run may then be called again.
func (o *Orchestrator) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := o.watchAndReconcile(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrLagged) {
			return err
		}
	}
	return nil
}

// watchAndReconcile reconciles every service, and then those that change, until ctx is done or the
// watch has missed a change.
func (o *Orchestrator) watchAndReconcile(ctx context.Context) error {
	view, watch := o.store.Watch(store.KindService, store.KindTask, store.KindNode, store.KindCluster)
	defer watch.Close()
	queue := newWorkqueue(view, time.Now())
	for {
		services, next := queue.dequeue(time.Now())
		if len(services) > 0 {
			if err := o.reconcileServices(ctx, queue, services); err != nil {
				return err
			}
			next = time.Now() // do not wait: only collect the changes that have arrived meanwhile
		}
		if err := o.collectChanges(ctx, watch, queue, next); err != nil {
			return err
		}
	}
}

// collectChanges enqueues the services affected by all changes that have arrived. If there are
// none, it blocks until one arrives or until next, when the next service is due; a zero next means
// never.
func (o *Orchestrator) collectChanges(ctx context.Context, watch *store.Watch, q *workqueue, next time.Time) error {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	if !next.IsZero() {
		var release context.CancelFunc
		waiting, release = context.WithDeadline(waiting, next)
		defer release()
	}
	commit, err := watch.Next(waiting)
	for ; err == nil; commit, err = watch.Next(waiting) {
		q.onCommit(o.store.View(), commit, time.Now())
		cancel() // the watch still returns changes that have already arrived
	}
	if errors.Is(err, store.ErrLagged) {
		return err
	}
	return ctx.Err()
}

// maxSteps limits the steps that are applied before new changes are considered.
const maxSteps = 20_000

// reconcileServices computes and applies the plans of services.
func (o *Orchestrator) reconcileServices(ctx context.Context, q *workqueue, services []string) error {
	view := o.store.View()
	var actions []action
	scratch := o.workspaces.Get().(*workspace)
	defer o.workspaces.Put(scratch)
	for i, id := range services {
		if len(actions) > maxSteps {
			q.requeue(services[i:])
			break
		}
		began := time.Now()
		snapshot, p := o.planService(view, q, id, began, scratch)
		service := view.Services.Get(id)
		if p.service != nil {
			o.log.Info("service update status changed", "service", id, "state", p.service.GetUpdateStatus().GetMessage())
			actions = append(actions, action{serviceID: id, planned: service, changed: p.service})
			service = p.service // the steps are valid only after this change
		}
		if !p.requeueAt.IsZero() {
			q.setDue(id, p.requeueAt)
		}
		if len(p.steps) > maxSteps {
			p.steps = p.steps[:maxSteps]
			q.enqueue(id, began)
		}
		actions = slices.Grow(actions, len(p.steps))
		for _, s := range p.steps {
			actions = append(actions, action{serviceID: id, planned: service, step: s})
		}
		q.delayLarge(id, len(snapshot.tasks), time.Now())
	}
	stale, err := o.apply(ctx, actions)
	for id := range stale {
		q.enqueue(id, time.Now())
	}
	return err
}

// planService returns the plan of a service's changed slots if that is enough, else of all slots. It
// records in q what the next plan needs.
func (o *Orchestrator) planService(view *store.View, q *workqueue, id string, now time.Time, scratch *workspace) (snapshot, plan) {
	s := o.takeSnapshot(view, q, id, now, scratch)
	delete(q.parts, id)
	p := reconcile(s)
	if s.part != nil && !p.steady {
		s = o.takeSnapshot(view, q, id, now, scratch)
		p = reconcile(s)
	}
	if next := nextPart(s, p); next != nil {
		q.parts[id] = next
	}
	if p.watchesTaskStart {
		q.watchesTaskStart[id] = true
	} else if s.part == nil {
		delete(q.watchesTaskStart, id)
	}
	return s, p
}

// takeSnapshot returns the input of reconcile for a service.
func (o *Orchestrator) takeSnapshot(view *store.View, q *workqueue, service string, now time.Time, scratch *workspace) snapshot {
	s := snapshot{
		now: now, service: view.Services.Get(service), tasks: scratch.tasks[:0], workspace: scratch,
		node: view.Nodes.Get, nodes: view.Nodes.All(),
		runningSince: func(id string) time.Time { return q.runningSince[id] },
		blocks:       func(old, next *swarmv1.Task) bool { return o.blocks(view, old, next) },
	}
	if part := q.parts[service]; part != nil && part.service == s.service {
		s.part = part
		for slot := range part.slots {
			s.tasks = slices.AppendSeq(s.tasks, view.Tasks.BySlot(service, slot))
		}
	} else {
		s.tasks = slices.AppendSeq(s.tasks, view.Tasks.ByService(service))
	}
	scratch.tasks = s.tasks
	for c := range view.Clusters.All() {
		s.cluster = c
	}
	return s
}
