package docker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/registryauth"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// registryTimeout is how long a task waits for the first response of its registry if the image
	// may already exist on this node. Engines give up earlier on a registry that they cannot reach.
	registryTimeout = time.Minute
	// unreachableFor is how long further tasks do not wait for a registry that has timed out.
	unreachableFor = time.Minute
	// pullReuse is how long a completed pull is valid for other tasks of the same service
	// version, which may start one after the other.
	pullReuse = 30 * time.Second
	// pullIdleTimeout is how long a pull may make no progress. The engine reports progress every
	// second, except while the pull is queued behind others.
	pullIdleTimeout = 30 * time.Minute
)

// pulls pulls images, once for all tasks of the same service version.
type pulls struct {
	engine *engine
	logins registryauth.Helpers
	log    *slog.Logger
	wanted wake.Signal // queue is not empty

	pulling func(ctx context.Context, image, auth string) (done func(error)) // Config.Pulling

	mu       sync.Mutex // guards the fields below
	queue    []*pull    // not started yet
	recent   map[pullKey]*pull
	timedOut map[string]time.Time // when registries have last failed to respond in time
}

// pullKey identifies a pull. Tasks with the same key share it.
type pullKey struct {
	image, auth, service string
	version              uint64
}

type pull struct {
	pullKey
	registry string
	answered chan struct{} // closed when the registry has responded or the pull has ended
	done     chan struct{} // closed when the pull has ended
	// Only valid after done is closed.
	err    error
	digest string // that the registry had for the name
	ended  time.Time
}

func newPulls(e *engine, logins registryauth.Helpers, log *slog.Logger) *pulls {
	return &pulls{
		engine: e, logins: logins, log: log, wanted: wake.New(),
		recent: map[pullKey]*pull{}, timedOut: map[string]time.Time{},
	}
}

// run executes queued pulls. Pulls are independent of their tasks' contexts: if one task stops
// waiting, others may still need the image.
func (p *pulls) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-p.wanted:
		case <-ctx.Done():
			return
		}
		p.mu.Lock()
		queue := p.queue
		p.queue = nil
		p.mu.Unlock()
		for _, pull := range queue {
			running.Go(func() { p.fetch(ctx, pull) })
		}
	}
}

func (p *pulls) fetch(ctx context.Context, pull *pull) {
	defer close(pull.done)
	work := panics.Work{Name: "pull an image", Object: pull.image}
	err := panics.Contain(ctx, work, func(ctx context.Context) error {
		p.download(ctx, pull)
		return nil
	})
	if err != nil {
		pull.err = err
	}
	pull.ended = time.Now()
}

// download asks the engine for the image, and stores the result in pull.
func (p *pulls) download(ctx context.Context, pull *pull) {
	if p.pulling != nil {
		done := p.pulling(ctx, pull.image, pull.auth)
		defer func() { done(pull.err) }()
	}
	pullCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(pullIdleTimeout, cancel)
	defer idle.Stop()
	answered := sync.OnceFunc(func() { close(pull.answered) })
	defer answered()
	err := p.logins.Try(pullCtx, pull.image, pull.auth, func(auth string) error {
		// The engine responds only after the registry has.
		progress, err := p.engine.api().ImagePull(pullCtx, pull.image, client.ImagePullOptions{RegistryAuth: auth})
		p.setTimedOut(pull.registry, registryauth.TimedOut(err))
		if err != nil {
			return err
		}
		defer progress.Close()
		answered()
		return awaitPull(pullCtx, progress, func(status string) {
			idle.Reset(pullIdleTimeout)
			if digest, ok := strings.CutPrefix(status, "Digest: "); ok {
				pull.digest = digest
			}
		})
	})
	if pullCtx.Err() != nil { // the engine may have ended its response without an error
		err = extension.PullStalledError(pull.image, pullIdleTimeout)
	}
	if pull.err = engineError(ctx, err); ctx.Err() != nil {
		pull.err = errdefs.ErrUnavailable.WithMessage("this node is shutting down") // not the task's fault
	} else if pull.err != nil {
		p.log.Warn("pulling an image failed", "image", pull.image, "err", pull.err)
	}
}

// awaitPull returns when a pull has ended. It calls progressed at each progress message.
func awaitPull(ctx context.Context, progress client.ImagePullResponse, progressed func(status string)) error {
	// The request's context already ends the read. With the same one, the client would also close the
	// body during the read, which in Go 1.27 can stop the clock of a test in virtual time.
	for message, err := range progress.JSONMessages(context.WithoutCancel(ctx)) {
		if err != nil {
			return err
		}
		if message.Error != nil {
			return message.Error
		}
		progressed(message.Status)
	}
	return nil
}

func (p *pulls) setTimedOut(registry string, timedOut bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if timedOut {
		p.timedOut[registry] = time.Now()
	} else {
		delete(p.timedOut, registry)
	}
}

func (p *pulls) isUnreachable(registry string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, timedOut := p.timedOut[registry]
	return timedOut && time.Since(at) < unreachableFor
}

// registryName returns an image's name in its registry. It returns nil for an image ID, which
// only this engine knows.
func registryName(image string) (reference.Named, error) {
	ref, err := reference.ParseAnyReference(image)
	if err != nil {
		return nil, err
	}
	name, _ := ref.(reference.Named)
	return name, nil
}

// isTag reports whether a result of registryName is neither an ID nor has a digest, so that its image may change.
func isTag(name reference.Named) bool {
	_, hasDigest := name.(reference.Digested)
	return name != nil && !hasDigest
}

// getOrStart returns a task's pull if it is running or ended after the given time. Otherwise it
// starts a new one.
func (p *pulls) getOrStart(t *swarmv1.Task, name reference.Named, after time.Time) *pull {
	spec := t.GetSpec().GetContainer()
	key := pullKey{
		image: reference.FamiliarString(name), auth: spec.GetPullOptions().GetRegistryAuth(),
		service: t.GetServiceId(), version: t.GetSpecVersion().GetIndex(),
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, old := range p.recent {
		if old.endedBefore(time.Now().Add(-pullReuse)) {
			delete(p.recent, key)
		}
	}
	if same := p.recent[key]; same != nil && !same.endedBefore(after) {
		return same
	}
	begun := &pull{pullKey: key, registry: reference.Domain(name), answered: make(chan struct{}), done: make(chan struct{})}
	p.recent[key] = begun
	p.queue = append(p.queue, begun)
	p.wanted.Notify()
	return begun
}

func (p *pull) endedBefore(t time.Time) bool {
	select {
	case <-p.done:
		return p.ended.Before(t)
	default:
		return false
	}
}

func (p *pull) wait(ctx context.Context) error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// refresh pulls the newest version of a task's image, unless its registry is unreachable.
func (p *pulls) refresh(ctx context.Context, t *swarmv1.Task, name reference.Named) error {
	pull := p.getOrStart(t, name, time.Now().Add(-pullReuse))
	if !p.awaitResponse(ctx, pull) {
		return fmt.Errorf("the registry %s does not answer", pull.registry)
	}
	return pull.wait(ctx)
}

// awaitResponse waits for a registry's response. It does not wait if the registry has just let
// another pull time out.
func (p *pulls) awaitResponse(ctx context.Context, pull *pull) bool {
	select {
	case <-pull.answered:
		return true
	default:
	}
	if p.isUnreachable(pull.registry) {
		return false
	}
	timer := time.NewTimer(registryTimeout)
	defer timer.Stop()
	select {
	case <-pull.answered:
		return true
	case <-timer.C:
		p.setTimedOut(pull.registry, true)
	case <-ctx.Done():
	}
	return false
}
