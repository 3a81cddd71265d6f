package model

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/url"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/skepclient"
)

const (
	// debounceTime is the delay between a change and the next view, because changes come in bursts.
	debounceTime = 50 * time.Millisecond
	// minViewInterval is the minimum time between two views.
	minViewInterval = 300 * time.Millisecond
)

// Model watches a cluster through a Docker API. It publishes views while Run runs, and keeps the last one
// afterwards.
type Model struct {
	api     *skepclient.Client
	logger  *slog.Logger
	changed wake.Signal // the cluster has changed since the last view
	newView wake.Broadcast

	mu      sync.Mutex
	cluster *cluster // guarded by mu
}

var _ Feed = (*Model)(nil)

// New returns a Model. The caller closes api after Run has returned. A nil logger discards all logs.
func New(api *skepclient.Client, logger *slog.Logger) *Model {
	logger = cmp.Or(logger, slog.New(slog.DiscardHandler))
	c := newCluster(&View{Problem: "not connected yet"})
	return &Model{api: api, logger: logger, changed: wake.New(), cluster: c}
}

// View implements [Feed]. Before the first connection, the view is empty and has a Problem.
func (m *Model) View() *View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cluster.view
}

// Changed implements [Feed].
func (m *Model) Changed() <-chan struct{} { return m.newView.Next() }

// ExpectStop records that a user is about to stop the container of a task. The swarm reports the exit as a failure,
// and views then do not. The caller calls cancel if the container could not be stopped.
func (m *Model) ExpectStop(task string) (cancel func()) {
	expect := func(expected bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if t := m.cluster.tasks[task]; t != nil {
			t.stopExpected = expected || t.base.Stopped
		}
	}
	expect(true)
	return func() { expect(false) }
}

// Run watches the cluster until ctx is done. It reconnects after errors.
func (m *Model) Run(ctx context.Context) error {
	var publishing sync.WaitGroup
	defer publishing.Wait()
	publishing.Go(func() { m.publish(ctx) })
	retry := backoff.Backoff{Min: 200 * time.Millisecond, Max: 3 * time.Second, Jitter: 0.2}
	for ctx.Err() == nil {
		s := newSession(m)
		err := s.run(ctx)
		if ctx.Err() != nil {
			break
		}
		m.logger.Debug("the connection to the Docker API has ended; connecting again", "err", err)
		if s.isLoaded() {
			retry.Reset()
		}
		// Show the error if the session never loaded, or if it timed out, because the reconnect may hang too.
		// Otherwise the reconnect soon succeeds or shows its own error.
		if !s.isLoaded() || errors.Is(err, context.DeadlineExceeded) {
			m.update(func(c *cluster) { c.problem = "cannot read from the Docker API: " + reasonOf(err) })
		}
		if retry.Wait(ctx) != nil {
			break
		}
	}
	return nil
}

// reasonOf returns the text of an error without the request's URL, which users do not need.
func reasonOf(err error) string {
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	return err.Error()
}

// update calls change with the lock held, and schedules a new view.
func (m *Model) update(change func(*cluster)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(m.cluster)
	m.changed.Notify()
}

// publish creates a new view after each burst of changes, until ctx is done.
func (m *Model) publish(ctx context.Context) {
	var outdated <-chan time.Time
	for {
		select {
		case <-m.changed:
		case <-outdated:
		case <-ctx.Done():
			return
		}
		if backoff.Sleep(ctx, debounceTime) != nil {
			return
		}
		outdated = m.next()
		if backoff.Sleep(ctx, minViewInterval-debounceTime) != nil {
			return
		}
	}
}

// next publishes a new view if something has changed. The returned channel fires when that view expires; it is
// nil if the view does not expire.
func (m *Model) next() <-chan time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.cluster.view
	if m.cluster.next() != old {
		m.newView.Notify()
	}
	if m.cluster.expires.IsZero() {
		return nil
	}
	return time.After(time.Until(m.cluster.expires))
}
