package builds

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

const (
	// classicBuilder and buildKitBuilder are the builders that an engine may recommend to
	// clients, in the Builder-Version header of a ping.
	classicBuilder  = "1"
	buildKitBuilder = "2"

	// builderTTL is how long an engine's recommendation is cached, builderTimeout how long a
	// ping waits for recommendations that are not.
	builderTTL     = 10 * time.Minute
	builderTimeout = time.Second
)

// builders caches the builder that each engine recommends. The zero value is ready to use.
type builders struct {
	mu   sync.Mutex
	byID map[string]recommendation // by engine ID; guarded by mu
}

type recommendation struct {
	builder string
	until   time.Time
}

// BuilderVersion returns the builder to recommend to clients: BuildKit if every engine
// recommends it, so that clients which follow the recommendation build the same way on any
// engine. Clients may still choose BuildKit explicitly.
func (b *Builds) BuilderVersion(ctx context.Context) string {
	engines := b.cluster.Answering()
	if len(engines) == 0 {
		return classicBuilder
	}
	classic, unknown := b.builders.classify(engines)
	if classic {
		return classicBuilder
	}
	replies := fanout.Ask(ctx, unknown, builderTimeout, func(ctx context.Context, e *engine.Engine) (string, error) {
		resp, err := e.Do(ctx, engine.Request{Method: http.MethodGet, Path: "/_ping", Unversioned: true})
		if err != nil {
			return "", err
		}
		resp.Body.Close()
		return resp.Header.Get("Builder-Version"), nil
	})
	for _, r := range replies {
		if r.Err == nil {
			b.builders.put(r.From, r.Value)
		}
		if r.Err != nil || r.Value != buildKitBuilder {
			classic = true
		}
	}
	if classic {
		return classicBuilder
	}
	return buildKitBuilder
}

// classify reports whether a cached recommendation is not BuildKit, and returns the engines
// without a valid cached recommendation. It drops the cache entries of engines that are not
// given.
func (b *builders) classify(engines []*engine.Engine) (classic bool, unknown []*engine.Engine) {
	b.mu.Lock()
	defer b.mu.Unlock()
	current := make(map[string]recommendation, len(engines))
	now := time.Now()
	for _, e := range engines {
		id := e.Identity().ID
		known, ok := b.byID[id]
		switch {
		case !ok || now.After(known.until):
			unknown = append(unknown, e)
		default:
			current[id] = known
			classic = classic || known.builder != buildKitBuilder
		}
	}
	b.byID = current
	return classic, unknown
}

func (b *builders) put(e *engine.Engine, builder string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.byID[e.Identity().ID] = recommendation{builder, time.Now().Add(builderTTL)}
}
