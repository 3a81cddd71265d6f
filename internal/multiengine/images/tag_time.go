package images

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// maxTagTimes bounds tagTimes.
const maxTagTimes = 1 << 14

// tagTimes caches when engines have last tagged their images, which their lists do not show. The
// zero value is ready to use.
type tagTimes struct {
	mu    sync.Mutex
	known map[tagTimeKey]tagTime // guarded by mu
}

type tagTimeKey struct{ engine, image string }

type tagTime struct {
	at     time.Time
	listed *engine.Image // the entry for which the engine was asked; it is asked again for a new list
}

// of returns when an image was created or last tagged. If its engine does not answer, that is the
// last known time.
func (t *tagTimes) of(h imageHolder) time.Time {
	key := tagTimeKey{h.Address().String(), h.image.ID}
	t.mu.Lock()
	known := t.known[key]
	t.mu.Unlock()
	if created := time.Unix(h.image.Created, 0); created.After(known.at) {
		known.at = created
	}
	if known.listed == h.image || !h.Answers() {
		return known.at
	}
	// The answer is shared by all requests, so none of them may cancel it.
	ctx, cancel := context.WithTimeout(context.Background(), fanout.AnswerTimeout)
	defer cancel()
	var image struct {
		Created  time.Time
		Metadata struct{ LastTagTime time.Time }
	}
	_ = h.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/images/" + h.image.ID + "/json"}, nil, &image)
	for _, at := range []time.Time{image.Created, image.Metadata.LastTagTime} {
		if at.After(known.at) {
			known.at = at
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known == nil || len(t.known) >= maxTagTimes {
		t.known = map[tagTimeKey]tagTime{}
	}
	t.known[key] = tagTime{known.at, h.image}
	return known.at
}
