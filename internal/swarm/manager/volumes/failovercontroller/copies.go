package failovercontroller

import (
	"cmp"
	"context"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// copiesInterval is the time between two looks at the copies that failovers have given up.
const copiesInterval = 3 * time.Second

// followCopies keeps Failover.Copies up to date, and removes the records that have nothing more to report.
func (c Controller) followCopies(ctx context.Context) {
	for backoff.Sleep(ctx, copiesInterval) == nil {
		for _, f := range volumes.Failovers(c.Store.View()) {
			if n := volumes.RejoinedAs(c.Store.View(), f.From); n != nil {
				f.From = localvolume.NodeOf(n)
			}
			for name := range f.Copies {
				c.findCopy(ctx, f, name)
			}
			_ = c.Store.Update(ctx, func(tx *store.Tx) error { // the next look repeats it
				if len(f.Copies) == 0 && time.Since(f.At) > localvolume.FailoverNews {
					return volumes.DeleteJSON(tx, localvolume.FailoverKind, f.ID)
				}
				return volumes.PutJSON(tx, localvolume.FailoverKind, f.ID, f)
			})
		}
	}
}

// findCopy updates the entry of a volume in f.Copies. It leaves the entry as it is while the node cannot tell.
func (c Controller) findCopy(ctx context.Context, f *localvolume.Failover, name string) {
	v, node, place := c.Store.View(), f.From.ID, cmp.Or(f.Copies[name], name)
	if tasks.NodeDown(v.Nodes.Get(node)) {
		return
	}
	aside := localvolume.OlderName(name, f.At)
	if localvolume.IsDirectory(name) {
		aside = localvolume.OlderPath(place, f.At)
	}
	isGone, placeErr := c.Engines.IsEmpty(ctx, node, place)
	isNotAside, err := c.Engines.IsEmpty(ctx, node, aside)
	r := cmp.Or(volumes.Get(v, name), &localvolume.Record{})
	switch {
	case err != nil, placeErr != nil:
	case !isNotAside:
		f.Copies[name] = aside
	case isGone, r.Node.ID == node && localvolume.OlderSince(place).IsZero(): // a user has deleted, chosen or replaced it
		delete(f.Copies, name)
	case f.Copies[name] == "" && r.Owner == "": // no service writes to it
		delete(f.Copies, name)
	case f.Copies[name] == "":
		if usage, err := c.Engines.Usage(ctx, node, name, 1); err == nil {
			f.Copies[name] = cmp.Or(usage.Path, name)
		}
	}
}
