package volumecontroller

import (
	"context"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/dataspec"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// dropPins removes the stored pins of release 0.3.0; see dataspec.Unpinned. Histories are slow to read, so it reads them
// once, and again after a service has lost its pin.
func (c *Controller) dropPins(ctx context.Context) {
	view := c.cfg.Store.View()
	update := func(change func(*store.Tx, string) error, id string) {
		err := c.cfg.Store.Update(ctx, func(tx *store.Tx) error { return change(tx, id) })
		if err != nil && ctx.Err() == nil {
			c.log.Warn("cannot drop a constraint that skep deploy has written; retrying", "id", id, "err", err)
			c.hasReadHistories = false
		}
	}
	for s := range view.Services.All() {
		if c.unpinned(view, s.GetSpec()) != s.GetSpec() || c.unpinned(view, s.GetPreviousSpec()) != s.GetPreviousSpec() {
			update(c.unpinService, s.GetId())
			c.hasReadHistories = false
		}
	}
	if !c.hasReadHistories {
		c.hasReadHistories = true
		for resource := range view.Resources.ByKind(history.Kind) {
			update(c.unpinDeploy, resource.GetId())
		}
	}
}

// unpinned returns a spec without its pin. It records no home, because a path that only an earlier spec mounts may be
// gone. After a rollback, the nodes are asked.
func (c *Controller) unpinned(v *store.View, spec *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	spec, _ = dataspec.Unpinned(v, c.cfg.Settings, spec)
	return spec
}

// unpinService leaves the versions of the specs as they are, so that no update begins and no job runs.
func (c *Controller) unpinService(tx *store.Tx, id string) (err error) {
	old := tx.Services.Get(id)
	if old == nil {
		return nil
	}
	s := store.Copy(old)
	s.Spec, err = dataspec.Unpin(tx, c.cfg.Settings, old.GetSpec())
	if err != nil {
		return err
	}
	s.PreviousSpec = c.unpinned(tx.View, old.GetPreviousSpec())
	for _, t := range slices.Collect(tx.Tasks.ByService(id)) {
		if tasks.Active(t) && !tasks.Prepared(t) { // constraints no longer affect the other tasks
			spec := c.unpinned(tx.View, &swarmv1.ServiceSpec{Annotations: t.GetServiceAnnotations(), Task: t.GetSpec(), Mode: s.Spec.Mode})
			t = store.Copy(t)
			t.ServiceAnnotations = spec.GetAnnotations()
			t.Spec = spec.GetTask()
			if err := tx.Update(t); err != nil {
				return err
			}
		}
	}
	return tx.Update(s)
}

func (c *Controller) unpinDeploy(tx *store.Tx, id string) error {
	record, err := history.Decode(tx.Resources.Get(id))
	if err != nil {
		return nil // it was removed, or no rollback can read it
	}
	before := slices.Clone(record.Services)
	for i, s := range before {
		record.Services[i].Spec.ServiceSpec = c.unpinned(tx.View, s.Spec.ServiceSpec)
	}
	if slices.EqualFunc(before, record.Services, func(a, b history.StoredService) bool { return a.Spec == b.Spec }) {
		return nil
	}
	resource := store.Copy(record.Resource)
	resource.Payload, err = record.Payload()
	if err != nil {
		return err
	}
	return tx.Update(resource)
}
