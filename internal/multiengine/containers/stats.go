package containers

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

const (
	// sampleInterval is the time between two samples in a stream, as with a single engine.
	sampleInterval = time.Second
	// maxConcurrentSamples bounds the concurrent stats requests to one engine. With many
	// containers, samples therefore come less often.
	maxConcurrentSamples = 4
)

// oneShotSince is the API version from which engines can return statistics without waiting for
// a second sample.
var oneShotSince = apiversion.Version{Major: 1, Minor: 41}

// statsStreams are the containers whose statistics are being streamed. Clients that stream the
// same container share its samples, so the engine gets one request per second. The zero value
// is ready to use.
type statsStreams struct {
	mu       sync.Mutex
	streams  map[string]*statsStream           // by container ID; guarded by mu
	limiters map[*engine.Engine]*sampleLimiter // engines with open streams; guarded by mu
}

type sampleLimiter struct {
	engine.Limiter
	streams int // number of open streams; guarded by statsStreams.mu
}

// statsStream shares the samples of one container between its readers.
type statsStream struct {
	readers int           // guarded by statsStreams.mu
	sem     chan struct{} // semaphore that guards the fields below
	// The latest sample and when it was taken.
	sample   []byte
	at       time.Time
	cpu      []byte // cpu_stats and read of the latest sample, which become precpu_stats and preread of the next one
	readTime []byte
}

func (f *statsStreams) open(c *state.Container) (*statsStream, engine.Limiter, func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.streams == nil {
		f.streams, f.limiters = map[string]*statsStream{}, map[*engine.Engine]*sampleLimiter{}
	}
	feed, slots := f.streams[c.ID], f.limiters[c.Engine]
	if feed == nil {
		feed = &statsStream{sem: make(chan struct{}, 1)}
		f.streams[c.ID] = feed
	}
	if slots == nil {
		slots = &sampleLimiter{Limiter: engine.NewLimiter(maxConcurrentSamples)}
		f.limiters[c.Engine] = slots
	}
	feed.readers++
	slots.streams++
	return feed, slots.Limiter, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if feed.readers--; feed.readers == 0 && f.streams[c.ID] == feed {
			delete(f.streams, c.ID)
		}
		if slots.streams--; slots.streams == 0 {
			delete(f.limiters, c.Engine)
		}
	}
}

// FollowStats emits a container's statistics every second until ctx is done, emit fails, the
// container no longer exists, or its engine is unhealthy. It returns an error in the last two cases,
// and if the first sample fails. Later samples that fail are left out.
func (cs *Containers) FollowStats(ctx context.Context, found *state.Container, v apiversion.Version, emit func(sample []byte) error) error {
	feed, slots, end := cs.stats.open(found)
	defer end()
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	var seen time.Time
	for {
		sample, at, err := feed.next(ctx, slots, found, v, seen)
		switch {
		case err == nil:
			if seen = at; emit(sample) != nil {
				return nil
			}
		case !found.Engine.Answers():
			return state.Unreachable(found.Engine, "node "+found.Engine.Name()+" does not answer")
		case seen.IsZero(), errdefs.IsNotFound(err):
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// next returns a sample that is newer than seen and not much older than sampleInterval.
func (f *statsStream) next(ctx context.Context, slots engine.Limiter, c *state.Container, v apiversion.Version, seen time.Time) ([]byte, time.Time, error) {
	select {
	case f.sem <- struct{}{}:
		defer func() { <-f.sem }()
	case <-ctx.Done():
		return nil, seen, ctx.Err()
	}
	if f.at.After(seen) && time.Since(f.at) < sampleInterval {
		return f.sample, f.at, nil
	}
	if err := slots.Acquire(ctx); err != nil {
		return nil, seen, err
	}
	defer slots.Release()
	if !c.Engine.Answers() { // or each stream of the engine would wait for a timeout in turn
		return nil, seen, errdefs.ErrUnavailable
	}
	query := url.Values{"stream": {"0"}}
	id := c.Engine.Identity()
	once := id != nil && !id.API.Less(oneShotSince) && !v.Less(oneShotSince)
	if once {
		query.Set("one-shot", "1")
	}
	ctx, cancel := context.WithTimeout(ctx, fanout.AnswerTimeout)
	defer cancel()
	var body []byte
	if err := c.Engine.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + c.ID + "/stats", Query: query, Version: v}, nil, &body); err != nil {
		return nil, seen, err
	}
	var err error
	if f.sample, err = f.complete(body, c, once); err != nil {
		return nil, seen, fmt.Errorf("engine %s: statistics: %w", c.Engine.Name(), err)
	}
	f.at = time.Now()
	return f.sample, f.at, nil
}

// complete adds the fields that a single sample lacks compared with an engine's stream: the CPU
// times of the previous sample, from which clients compute the usage, and the container's name
// and ID, which Docker Engine 28 omits from single samples.
func (f *statsStream) complete(body []byte, c *state.Container, once bool) ([]byte, error) {
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return nil, err
	}
	if _, named := o.Get("name"); !named {
		if err := errors.Join(o.Set("name", "/"+c.Name()), o.Set("id", c.ID)); err != nil {
			return nil, err
		}
	}
	if once && f.cpu != nil {
		o.SetRaw("precpu_stats", f.cpu)
		o.SetRaw("preread", f.readTime)
	}
	f.cpu, _ = o.Get("cpu_stats")
	f.readTime, _ = o.Get("read")
	return append(o.Bytes(), '\n'), nil
}
