package replica

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/router"
	"github.com/skep/skep/internal/standalone/election"
	"github.com/skep/skep/internal/standalone/kvstore"
)

func TestHandler_localRequestsPassTheMiddlewareOnce(t *testing.T) {
	policy, err := placement.NewPolicy("spread", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	c, err := multiengine.New(multiengine.Config{Policy: policy})
	if err != nil {
		t.Fatal(err)
	}
	logger := slog.New(slog.DiscardHandler)
	e, err := election.New(election.Config{Store: emptyStore{}, Advertise: "192.0.2.1:2375"})
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	options := dockerapi.Options{
		Logger:     slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		APIVersion: c.APIVersion,
	}
	h, run := (&Replica{election: e, logger: logger}).Handler(c, nil, options, router.All(c)...)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { run(ctx, ctx) })
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1.41/_ping", nil))
	if n := bytes.Count(log.Bytes(), []byte("msg=request ")); w.Code != http.StatusOK || n != 1 {
		t.Errorf("got status %d and %d log entries, want 200 and 1:\n%s", w.Code, n, log.Bytes())
	}
}

// emptyStore is a store without a leader.
type emptyStore struct{ kvstore.Store }

func (emptyStore) Watch(context.Context, string, time.Duration) <-chan kvstore.Snapshot {
	none := make(chan kvstore.Snapshot)
	close(none)
	return none
}

func (emptyStore) Lock(ctx context.Context, _ kvstore.Pair, _ time.Duration) (kvstore.Lock, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (emptyStore) Get(context.Context, string) (string, bool, error) { return "", false, nil }
