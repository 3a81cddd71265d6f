package replacecontroller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// progressInterval is the time between writes of a move's progress.
	progressInterval = time.Second
	// installTimeout limits the switch to the copied data.
	installTimeout = 5 * time.Minute
)

// passSource copies the data from its home, in passes. It never changes the home, so the move can be undone at any step, and
// a new leader simply copies again.
type passSource struct {
	*operation
	records.FromHome
	attempt   string       // identifies the staged data; empty before the copy
	continues bool         // the target has the data of a live pass
	copied    atomic.Int64 // bytes, in all passes
}

// provideImages gets the images of a move's followers to the target, and reports whether any task uses the data.
func (o *operation) provideImages(ctx context.Context, first *localvolume.Record) (isInUse bool, _ error) {
	view := o.Store.View()
	running := slices.DeleteFunc(replacement.Awaited(view, o.Operation), func(t *swarmv1.Task) bool { return !tasks.Wanted(t) })
	group := datagroup.GroupOf(stackdata.Read(view), first)
	for _, s := range group.To(view.Nodes.Get(first.Move.To.ID), first.Move.Automatic).Followers {
		// A service that does not run may have no image anywhere, which must not hold the others back.
		runs := slices.ContainsFunc(running, func(t *swarmv1.Task) bool { return t.GetServiceId() == s.GetId() })
		if err := o.Engines.ProvideImage(ctx, first.Move.To.ID, s); err != nil && runs {
			return true, err
		}
	}
	return len(running) > 0, nil
}

func (p *passSource) stage(ctx context.Context) error {
	isInUse, err := p.provideImages(ctx, p.First)
	if err != nil {
		return err
	}
	if !isInUse {
		return nil
	}
	p.attempt = randomid.New()
	defer p.reportProgress(ctx)()
	err = localvolume.RepeatLivePass(func() (int64, error) {
		before := p.copied.Load()
		for _, r := range p.Outermost() {
			if err := p.copyPass(ctx, r.Name, true); err != nil {
				return 0, err
			}
		}
		p.continues = true
		return p.copied.Load() - before, nil
	})
	// The source stores checksums between the passes. If it may lack the room for them, all data is copied after the stop.
	const checksumShare = 20
	if err != nil && !isDueToTarget(err) && p.report.SourceFree <= p.report.Size/checksumShare {
		p.continues = false
		return ctx.Err()
	}
	return err
}

func (p *passSource) noteProgress(r *localvolume.Record) {
	r.Move.Copied = p.copied.Load()
	r.Move.Size = p.report.Size
}

// reportProgress stores the progress until stop is called. The phase must not change meanwhile.
func (p *passSource) reportProgress(ctx context.Context) (stop func()) {
	var reporting panics.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	reporting.Go(func() {
		for backoff.Sleep(ctx, progressInterval) == nil {
			// Progress is only for display. The step after the copy finds out if writes fail.
			_ = p.Store.Update(ctx, func(tx *store.Tx) error {
				_, err := replacement.Enter(tx, p.ID, p.Phase, p.noteProgress)
				return err
			})
		}
	})
	return func() {
		cancel()
		reporting.Wait()
	}
}

func (p *passSource) copyPass(ctx context.Context, name string, isLive bool) error {
	pass := localvolume.Pass{Attempt: p.attempt, Live: isLive, Continues: p.continues}
	there := records.Get(p.Store.View(), name).CopyOn(p.To.ID)
	if there != nil && there.Origin == localvolume.Moved && !p.First.Move.Replace {
		pass.Expendable = there.LastChange
	}
	before := p.copied.Load()
	return p.Engines.Copy(ctx, name, p.Home.ID, p.To.ID, pass, func(n int64) { p.copied.Store(before + n) })
}

func (p *passSource) complete(ctx context.Context, stopDeadline time.Time) error {
	err := p.enter(ctx, localvolume.Copying, p.noteProgress)
	if err != nil {
		return err
	}
	p.attempt = cmp.Or(p.attempt, randomid.New())
	defer p.reportProgress(ctx)()
	for _, r := range p.Records {
		if err := p.CheckToken(ctx, r); err != nil {
			return err
		}
		if slices.Contains(p.Outermost(), r) {
			if err := p.whenStopped(ctx, stopDeadline, p.Home, func() error { return p.copyPass(ctx, r.Name, false) }); err != nil {
				return err
			}
		}
		// The source may have been replaced meanwhile. A move back compares it with this measurement.
		p.result.Left[r.Name], err = p.CheckSource(ctx, p.Operation, r, 0)
		if err != nil {
			return err
		}
	}
	// Tasks and users may have written to the target since the first check.
	return p.CheckTargetData(ctx, p.Operation, p.report)
}

// note makes the target count as having an older copy.
func (p *passSource) note(r *localvolume.Record) {
	r.Move.Copied = r.Move.Size
	r.AddCopy(localvolume.Copy{Node: p.To, Origin: localvolume.Moved, Since: time.Now(), Requested: true, Attempt: p.attempt})
}

func (p *passSource) install(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	for _, r := range p.Outermost() {
		older, err := p.Engines.Install(ctx, p.To.ID, r.Name, p.attempt)
		if err != nil {
			return &localvolume.TargetError{Err: err}
		}
		p.result.Older[r.Name] = older
	}
	for _, r := range p.Records {
		if err := p.checkArrival(ctx, r.Name); err != nil {
			return err
		}
	}
	return nil
}

// checkArrival returns an error if the target has got an empty volume although the source has data. The source's disk
// may have been unmounted between two checks of its token.
func (p *passSource) checkArrival(ctx context.Context, name string) error {
	hasArrivedEmpty, err := p.Engines.IsEmpty(ctx, p.To.ID, name)
	if err != nil {
		return &localvolume.TargetError{Err: err}
	}
	if !hasArrivedEmpty {
		return nil
	}
	isEmpty, err := p.Engines.IsEmpty(ctx, p.Home.ID, name)
	if err != nil {
		return err
	}
	if !isEmpty {
		return fmt.Errorf("volume %s on %s has changed during the copy", name, p.Home)
	}
	return nil
}

// discard has nothing to do after a success: the last pass and the installation use up what is staged.
func (p *passSource) discard(ctx context.Context) {
	if p.attempt == "" || records.GetOrNew(p.Store.View(), p.First.Name).Node.ID == p.To.ID {
		return
	}
	for _, node := range []string{p.To.ID, p.Home.ID} {
		for _, name := range p.Names() {
			if err := p.Engines.Discard(ctx, node, name, p.attempt); err != nil {
				p.log.Debug("staged data of a move was not removed", "err", err)
			}
		}
	}
}
