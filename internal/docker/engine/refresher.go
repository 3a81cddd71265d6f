package engine

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	minRefreshRetry = time.Second
	maxRefreshRetry = 30 * time.Second
	// markedAtOnce is the maximum number of containers per request, because their IDs are part
	// of the URL.
	markedAtOnce = 256
)

// startRefreshes reads whatever is marked, until stop is called.
func (e *Engine) startRefreshes(ctx context.Context, changedID chan<- error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var stops []func()
	for s := range shares {
		r := &refresher{
			engine: e, share: s, changedID: changedID,
			delay: backoff.Backoff{Min: minRefreshRetry, Max: maxRefreshRetry, Jitter: 0.5},
		}
		stops = append(stops, e.dirty.ready[s].Start(func() { r.refreshMarked(ctx) }))
	}
	return func() {
		cancel()
		for _, stop := range stops {
			stop()
		}
	}
}

// refresher refreshes the parts of the inventory that are marked in one share of the dirty queue. Failed parts are
// retried later and do not delay the others.
type refresher struct {
	engine    *Engine
	share     share
	changedID chan<- error

	failed  dirtySet
	retryAt time.Time // of the failed parts
	delay   backoff.Backoff
}

// refreshMarked reads the marked parts, and the failed ones if their retry is due.
func (r *refresher) refreshMarked(ctx context.Context) {
	e := r.engine
	if !debounce(ctx) {
		return
	}
	set := e.dirty.take(r.share)
	if !time.Now().Before(r.retryAt) {
		set.add(r.failed)
		r.failed = dirtySet{}
	}
	left, err := e.refresh(ctx, set)
	e.forgetRead()
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		r.recordFailure(left, err)
	}
	if r.failed.isEmpty() {
		r.delay.Reset()
		return
	}
	e.dirty.ready[r.share].NotifyIn(time.Until(r.retryAt))
}

func (r *refresher) recordFailure(parts dirtySet, err error) {
	e := r.engine
	if errors.Is(err, errAnotherEngine) {
		trySend(r.changedID, err)
		e.RetryNow()
	}
	e.cfg.Logger.Debug("refresh failed", "engine", e.Name(), "err", err)
	var unreachable *UnreachableError
	if !errors.As(err, &unreachable) {
		e.setError(err)
	}
	if r.failed.isEmpty() {
		r.retryAt = time.Now().Add(r.delay.Next())
	}
	r.failed.add(parts)
}

// refresh reads the marked parts concurrently. It returns those that have failed, and their
// errors.
func (e *Engine) refresh(ctx context.Context, set dirtySet) (left dirtySet, err error) {
	var (
		wg   sync.WaitGroup
		mu   sync.Mutex // guards left and errs
		errs []error
	)
	slots := NewLimiter(listParallel)
	read := func(part dirtySet, do func(seq uint64) error) {
		wg.Go(func() {
			err := slots.Acquire(ctx)
			if err == nil {
				work := panics.Work{Name: "refresh an engine", Object: e.Address().String()}
				err = panics.Contain(ctx, work, func(context.Context) error { return do(e.seq.Add(1)) })
				slots.Release()
			}
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				left.add(part)
				errs = append(errs, err)
			}
		})
	}
	if set.identity {
		read(dirtySet{identity: true}, func(uint64) error { return e.checkIdentity(ctx) })
	}
	if set.allContainers {
		read(dirtySet{allContainers: true}, func(seq uint64) error { return e.readAllContainers(ctx, seq) })
	}
	if set.images {
		read(dirtySet{images: true}, func(seq uint64) error { return e.readImages(ctx, seq) })
	}
	if set.networks {
		read(dirtySet{networks: true}, func(seq uint64) error { return e.readNetworks(ctx, seq) })
	}
	if set.volumes {
		read(dirtySet{volumes: true}, func(seq uint64) error { return e.readVolumes(ctx, seq) })
	}
	for ids := range slices.Chunk(e.unread(set.containers), markedAtOnce) {
		var part dirtySet
		for _, id := range ids {
			part.container(id, set.containers[id])
		}
		read(part, func(seq uint64) error { return e.readContainers(ctx, seq, ids) })
	}
	wg.Wait()
	return left, errors.Join(errs...)
}

// unread returns the marked containers that have not been read since they were marked.
func (e *Engine) unread(marked map[string]uint64) []string {
	var ids []string
	for id, seq := range marked {
		if e.containers.applied(id) <= seq {
			ids = append(ids, id)
		}
	}
	return ids
}
