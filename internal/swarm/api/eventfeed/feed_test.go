package eventfeed_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/eventfeed"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testTimeout is how long a test waits for an expected event. It only detects hangs, not
// slowness.
const testTimeout = time.Minute

// fakeManager is a manager whose changes the test sends.
type fakeManager struct {
	id       atomic.Pointer[string] // the node ID; nil for ""
	changed  chan struct{}
	requests chan *swarmv1.WatchRequest
	messages chan *swarmv1.WatchMessage // nil breaks the stream
}

func newFakeManager() *fakeManager {
	return &fakeManager{changed: make(chan struct{}), requests: make(chan *swarmv1.WatchRequest, 9), messages: make(chan *swarmv1.WatchMessage)}
}

func (w *fakeManager) Local() node.Local {
	l := node.Local{State: node.Active, Manager: true}
	if id := w.id.Load(); id != nil {
		l.NodeID = *id
	}
	return l
}

func (w *fakeManager) Changed() <-chan struct{} { return w.changed }

func (w *fakeManager) Control(context.Context) (swarmv1.ControlClient, error) {
	return nil, errors.New("no managers are asked for here")
}

func (w *fakeManager) Watch(context.Context) (swarmv1.WatchClient, error) { return watchClient{w}, nil }

type watchClient struct{ *fakeManager }

func (c watchClient) Watch(ctx context.Context, r *swarmv1.WatchRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[swarmv1.WatchMessage], error) {
	c.requests <- r
	return &watchStream{from: c.fakeManager, ctx: ctx}, nil
}

type watchStream struct {
	grpc.ClientStream
	from *fakeManager
	ctx  context.Context
}

func (s *watchStream) Recv() (*swarmv1.WatchMessage, error) {
	select {
	case m := <-s.from.messages:
		if m == nil {
			return nil, io.EOF
		}
		return m, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// secret sends the creation of a secret, as version v of the store.
func (w *fakeManager) secret(t *testing.T, id string, v uint64) {
	t.Helper()
	w.send(t, &swarmv1.WatchMessage{Version: &swarmv1.Version{Index: v}, Events: []*swarmv1.WatchMessage_Event{{
		Action: swarmv1.WatchActionKind_WATCH_ACTION_CREATE,
		Object: &swarmv1.Object{Object: &swarmv1.Object_Secret{Secret: &swarmv1.Secret{Id: id}}},
	}}})
}

func (w *fakeManager) send(t *testing.T, m *swarmv1.WatchMessage) {
	t.Helper()
	select {
	case w.messages <- m:
	case <-time.After(testTimeout):
		t.Fatal("timed out sending: the feed doesn't read the manager's stream")
	}
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting for a value")
		panic("not reached")
	}
}

func TestFeed_resumesAfterBrokenStream(t *testing.T) {
	w := newFakeManager()
	feed := eventfeed.New(w, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- feed.Run(ctx) }()
	defer func() {
		cancel()
		if err := receive(t, done); err != nil {
			t.Error(err)
		}
	}()
	_, next, end := feed.Listen()
	defer end()

	if r := receive(t, w.requests); r.GetResumeFrom() != nil || !r.GetIncludeOldObject() || len(r.GetEntries()) != 7 {
		t.Errorf("got the watch request %v", r)
	}
	w.send(t, &swarmv1.WatchMessage{}) // the stream has started
	w.secret(t, "one", 7)
	if ev := receive(t, next); ev.Actor.ID != "one" || ev.Type != "secret" {
		t.Errorf("got %s", ev.Raw)
	}
	w.send(t, nil)
	if r := receive(t, w.requests); r.GetResumeFrom().GetIndex() != 7 {
		t.Errorf("the second watch resumes from %v, want 7", r.GetResumeFrom())
	}
	w.secret(t, "two", 8)
	if ev := receive(t, next); ev.Actor.ID != "two" {
		t.Errorf("got %s", ev.Raw)
	}
	other := "of another swarm"
	w.id.Store(&other)
	w.send(t, nil)
	if r := receive(t, w.requests); r.GetResumeFrom() != nil {
		t.Errorf("the watch of another swarm resumes from %v, want no version", r.GetResumeFrom())
	}
	past, _, end := feed.Listen()
	end()
	if len(past) != 2 || past[0].Actor.ID != "one" {
		t.Errorf("remembers %v", past)
	}
}

func TestFeed_disconnectsSlowListener(t *testing.T) {
	w := newFakeManager()
	feed := eventfeed.New(w, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- feed.Run(ctx) }()
	_, next, end := feed.Listen()
	defer end()
	// More events than the queue holds. Each is sent after the one before has been
	// published.
	for i := range uint64(5000) {
		w.secret(t, "s", i+1)
	}
	w.send(t, &swarmv1.WatchMessage{})
	cancel()
	receive(t, done)
	n := 0
	for range next { // ends when the channel is closed
		n++
	}
	past, _, end := feed.Listen()
	end()
	if n >= 5000 || len(past) != 256 {
		t.Errorf("%d events were queued for the slow listener and %d are kept, want fewer than 5000 and 256", n, len(past))
	}
}

func TestFeed_reportsDataThatIsGivenUp(t *testing.T) {
	manager := swarmtest.New(t)
	if _, err := manager.Init(t.Context(), node.InitRequest{}); err != nil {
		t.Fatal(err)
	}
	feed := eventfeed.New(manager, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- feed.Run(ctx) }()
	defer func() { _ = receive(t, done) }()
	defer cancel()
	_, next, end := feed.Listen()
	defer end()
	receive(t, manager.Watched)

	for _, name := range []string{"data", "/srv/data"} {
		r := &localvolume.Record{Name: name, State: localvolume.Placed, Node: localvolume.Node{ID: "2", Hostname: "n2"}}
		err := errors.Join(
			manager.Store.Update(ctx, func(tx *store.Tx) error { return records.Put(tx, r) }),
			manager.Store.Update(ctx, func(tx *store.Tx) error { return replacement.GiveUp(tx, name, time.Now()) }),
		)
		if err != nil {
			t.Fatal(err)
		}
		if ev := receive(t, next); ev.Action != "give-up" || ev.Actor.Attributes["node"] != "n2" || ev.Time <= 0 {
			t.Errorf("got %s", ev.Raw)
		}
	}
}
