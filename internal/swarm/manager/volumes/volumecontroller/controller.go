package volumecontroller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Config configures a Controller. Only Store is required.
type Config struct {
	Store    *store.Store
	Engines  localvolume.Engines
	Settings localvolume.Settings
	// Audit receives the changes of volumes that no request has named.
	Audit  *audit.Log
	Logger *slog.Logger
}

// Controller maintains the records of local volumes while this manager is the leader.
type Controller struct {
	cfg Config
	log *slog.Logger
	// copySlots limits the moves that are in progress at a time. The others stay in the phase Checking.
	copySlots chan struct{}
}

const (
	maxConcurrentMoves = 4
	// recheckInterval is the time between passes while a volume waits for an engine's answer.
	recheckInterval = time.Second
	// maxBatch is the most records that one transaction changes.
	maxBatch = 200
)

// New returns a Controller. It does nothing until Run is called.
func New(cfg Config) *Controller {
	if cfg.Engines == nil {
		cfg.Engines = noEngines{}
	}
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Controller{cfg: cfg, log: log, copySlots: make(chan struct{}, maxConcurrentMoves)}
}

// Run maintains the records until ctx is done, and then returns nil. It returns an error if a write to the
// store fails, and may then be called again.
func (c *Controller) Run(ctx context.Context) error {
	var goroutines sync.WaitGroup
	defer goroutines.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := wake.New()
	goroutines.Go(func() { c.watchStore(ctx, changed) })
	moves := &runningMoves{goroutines: &goroutines, cancel: map[string]context.CancelFunc{}}
	silent, verified := silentNodes{}, verifications{}
	for {
		enginesChanged, began := c.cfg.Engines.Changed(), time.Now()
		p, err := c.pass(ctx, moves, silent, verified)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		// A pass reads all volumes. Resting as long limits it to half a processor in a large swarm.
		_ = backoff.Sleep(ctx, time.Since(began)-p.waited)
		var recheck <-chan time.Time
		if p.incomplete {
			recheck = time.After(recheckInterval)
		}
		select {
		case <-changed:
		case <-enginesChanged:
		case <-recheck:
		case <-ctx.Done():
			return nil
		}
	}
}

// watchStore notifies changed of each commit that may affect a record, until ctx is done.
func (c *Controller) watchStore(ctx context.Context, changed wake.Signal) {
	for err := store.ErrLagged; errors.Is(err, store.ErrLagged); {
		_, watch := c.cfg.Store.Watch(store.KindService, store.KindTask, store.KindNode, store.KindResource)
		changed.Notify()
		for err = nil; err == nil; {
			var commit *store.Commit
			commit, err = watch.Next(ctx)
			if err == nil && slices.ContainsFunc(commit.Events, volumes.MayAffect) {
				changed.Notify()
			}
		}
		watch.Close()
	}
}

// change is a new version of a record. old or next is nil if the record begins or ends.
type change struct {
	name      string
	old, next *localvolume.Record
}

// pass reconciles all records once, and starts or cancels moves.
func (c *Controller) pass(
	ctx context.Context, moves *runningMoves, silent silentNodes, verified verifications,
) (*probe, error) {
	view := c.cfg.Store.View()
	users := volumes.Users(view)
	records := map[string]*localvolume.Record{}
	for name, list := range users {
		if slices.ContainsFunc(list, func(u *volumes.User) bool { return u.Mount.Exclusive }) {
			records[name] = nil
		}
	}
	for r := range volumes.All(view) {
		records[r.Name] = r
	}
	maps.DeleteFunc(verified, func(name string, _ *verification) bool { return records[name] == nil })
	p := newProbe(c.cfg.Engines, view, silent)
	var changes []change
	inProgress := map[string][]*localvolume.Record{}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		old := records[name]
		if old != nil && old.Move != nil {
			inProgress[old.Move.ID] = append(inProgress[old.Move.ID], old)
			continue
		}
		v := &volume{
			name: name, users: users[name], view: view, probe: p,
			settings: c.cfg.Settings, now: time.Now(), verified: verified,
		}
		next := v.reconcile(ctx, volumes.Get(view, name))
		if (old == nil) != (next == nil) || (old != nil && !bytes.Equal(old.Encode(), next.Encode())) {
			changes = append(changes, change{name, old, next})
		}
	}
	for batch := range slices.Chunk(changes, maxBatch) {
		if err := c.apply(ctx, view, batch); err != nil {
			return nil, err
		}
	}
	return p, c.superviseMoves(ctx, view, moves, inProgress)
}

// apply stores changes that were computed from view. It skips those that are outdated: the watch then
// triggers another pass.
func (c *Controller) apply(ctx context.Context, view *store.View, changes []change) error {
	var applied []change
	err := c.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		for _, ch := range changes {
			if !ch.isCurrent(view, tx.View) {
				continue
			}
			if err := ch.write(tx); err != nil {
				return err
			}
			applied = append(applied, ch)
		}
		return nil
	})
	if errors.Is(err, store.ErrTooLarge) && len(changes) > 1 {
		half := len(changes) / 2
		return errors.Join(c.apply(ctx, view, changes[:half]), c.apply(ctx, view, changes[half:]))
	}
	if err != nil {
		return err
	}
	for _, ch := range applied {
		c.report(ch)
	}
	return nil
}

// isCurrent reports whether a change that was computed from one view is still valid in a later one.
func (ch change) isCurrent(then, now *store.View) bool {
	if !volumes.Unchanged(then, now, ch.name) {
		return false
	}
	if ch.old == nil || ch.old.State != localvolume.Placed || (ch.next != nil && ch.next.Node.ID == ch.old.Node.ID) {
		return true
	}
	// The volume leaves its node. The scheduler may have assigned a task there meanwhile.
	before := volumes.Occupants(then, ch.old.Node.ID, ch.name)
	return slices.Equal(before, volumes.Occupants(now, ch.old.Node.ID, ch.name))
}

func (ch change) write(tx *store.Tx) error {
	if ch.next == nil {
		return volumes.Delete(tx, ch.name)
	}
	return volumes.Put(tx, ch.next)
}

// report logs a change that users must be able to trace.
func (c *Controller) report(ch change) {
	old, next := cmp.Or(ch.old, &localvolume.Record{}), cmp.Or(ch.next, &localvolume.Record{})
	left := next.CopyOn(old.Node.ID)
	switch {
	case left != nil && left.Origin == localvolume.Abandoned:
		c.log.Error("data of a volume is given up: its node was removed, or its service runs elsewhere",
			"volume", ch.name, "node", old.Node.String())
		c.audit(ch.name, "give-up", old.Node)
	case next.State == old.State:
	case next.State == localvolume.Missing:
		c.log.Error("volume has vanished from its node; its writers wait", "volume", ch.name, "node", next.Node.String())
	case next.State == localvolume.Ambiguous:
		c.log.Error("several nodes have data in a volume; choose one with skep volume use", "volume", ch.name)
	case next.State == localvolume.Placed:
		c.log.Info("volume was found", "volume", ch.name, "node", next.Node.String())
	case old.Created:
		c.log.Info("volume was removed from its node", "volume", ch.name, "node", old.Node.String())
	}
}

// audit writes an entry like that of the request with the same effect.
func (c *Controller) audit(volume, action string, node localvolume.Node) {
	c.cfg.Audit.Write(audit.Entry{
		Time: time.Now(), User: "swarm", Method: http.MethodPost, Path: "/skep/volumes/" + volume + "/" + action,
		Outcome: audit.OK, Object: "volume", Name: volume, Target: node.String(),
	})
}
