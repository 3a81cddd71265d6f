package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/progress"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Restore calls restore while no deploy of some stacks runs. It then records that in their histories, and waits for their
// services. snapshots has the ID of a snapshot for each stack. cfg.Progress must be safe for concurrent use.
func Restore(ctx context.Context, cfg Config, snapshots map[string]string, restore func(context.Context) error) error {
	var all []*Deployment
	do := func(ctx context.Context) error {
		if err := restore(ctx); err != nil {
			return err
		}
		failures := make([]error, len(all))
		var waits sync.WaitGroup
		for i, d := range all {
			waits.Go(func() {
				if err := d.awaitRestored(ctx, snapshots[d.stack.Name]); err != nil {
					failures[i] = fmt.Errorf("the stack %s is restored, but not ready: %w", d.stack.Name, err)
				}
			})
		}
		waits.Wait()
		return errors.Join(failures...)
	}
	// All restores join the queues in the same order, so that two never wait for each other.
	for _, name := range slices.Sorted(maps.Keys(snapshots)) {
		d := &Deployment{cfg: cfg, api: cfg.API, stack: &stack.Stack{Name: name}, state: &plan.State{Target: stack.Target{Skep: true}}}
		all = append(all, d)
		inner := do
		do = func(ctx context.Context) error { return d.inTurn(ctx, inner) }
	}
	return do(ctx)
}

// awaitRestored treats the stack's services as a deploy that has been sent. The managers start them in order.
func (d *Deployment) awaitRestored(ctx context.Context, id string) error {
	if err := d.read(ctx, d.readHistory, d.readServices); err != nil {
		return err
	}
	d.Plan = &plan.Plan{Stack: d.stack.Name, Changes: true}
	r := &rollout{Deployment: d}
	sendNothing := func(context.Context, *step) (progress.Change, error) { return progress.Deployed, nil }
	for _, name := range slices.Sorted(maps.Keys(d.state.Deployed)) {
		if spec := d.state.Deployed[name]; spec.Labels[skeplabel.OneOff] == "" {
			s := &plan.Service{Name: name, Action: "restore", Spec: spec, Fields: []plan.Field{{Path: "snapshot " + id}}}
			d.Plan.Services = append(d.Plan.Services, s)
			r.steps = append(r.steps, &step{Service: s, change: sendNothing})
		}
	}
	end := d.begin(ctx)
	err := d.withTimeout(ctx, r.run)
	if ctx.Err() == nil {
		r.report(ctx, err != nil)
	}
	if err != nil {
		end(history.Failed)
		return err
	}
	end(history.OK)
	d.printf("The stack %s runs.", d.stack.Name)
	return nil
}
