package images

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// In a swarm, a pull with a registry login goes only to managers and to the workers that need the
// image. Clients such as `docker run` send no login with a create: they pull when it has failed.
// That pull is needed only on the node that was chosen for the container.

const (
	// expectPullFor is how long after a failed create a pull of its image counts as part of it.
	expectPullFor = 10 * time.Second
	// maxExpectedPulls bounds the failed creates that are remembered; the oldest is dropped.
	maxExpectedPulls = 1024
)

// expectedPulls are the creates that have failed for lack of an image. The zero value is ready to use.
type expectedPulls struct {
	mu   sync.Mutex
	list []expectedPull // the oldest first; guarded by mu
}

type expectedPull struct {
	image  string
	engine *engine.Engine
	at     time.Time
}

// ExpectPull notes that a create has failed because an engine lacks an image.
func (im *Images) ExpectPull(e *engine.Engine, image string) {
	p := &im.expected
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list = append(p.list[max(0, len(p.list)+1-maxExpectedPulls):], expectedPull{FamiliarName(image), e, time.Now()})
}

// take removes the oldest expected pull of an image and returns its engine, or nil.
func (p *expectedPulls) take(image string) *engine.Engine {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list = slices.DeleteFunc(p.list, func(x expectedPull) bool { return time.Since(x.at) > expectPullFor })
	i := slices.IndexFunc(p.list, func(x expectedPull) bool { return x.image == FamiliarName(image) })
	if i < 0 {
		return nil
	}
	e := p.list[i].engine
	p.list = slices.Delete(p.list, i, i+1)
	return e
}

// pullTargets splits engines into those that pull an image, and those that must not get the login.
func (im *Images) pullTargets(engines []*engine.Engine, image, auth string) (pulling, skipped []*engine.Engine) {
	chosen := im.expected.take(image)
	if !im.cluster.InSwarm() || !hasLogin(auth) {
		return engines, nil
	}
	for _, e := range engines {
		needed := e == chosen || chosen == nil && e.State() == engine.Healthy // not drained or paused
		if needed || im.cluster.Trusted(e) {
			pulling = append(pulling, e)
		} else {
			skipped = append(skipped, e)
		}
	}
	return pulling, skipped
}

// hasLogin reports whether the value of X-Registry-Auth may hold a secret. Clients also send the
// header without a login.
func hasLogin(auth string) bool {
	if auth == "" {
		return false
	}
	text, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(auth, "="))
	var login struct{ Password, Auth, IdentityToken, RegistryToken string }
	if err != nil || json.Unmarshal(text, &login) != nil {
		return true
	}
	return login.Password+login.Auth+login.IdentityToken+login.RegistryToken != ""
}

// pushTargets returns those of the engines with an image that may get the login for a push: the
// managers, or else a single worker.
func (im *Images) pushTargets(engines []*engine.Engine, ref imageRef) []*engine.Engine {
	managers := slices.DeleteFunc(slices.Clone(engines), func(e *engine.Engine) bool { return !im.cluster.Trusted(e) })
	if len(managers) > 0 {
		return managers
	}
	if named := im.mostTrusted(ref, holdersBy(engines, ref.byName)); len(named) > 0 {
		return enginesOf(named[:1])
	}
	return engines[:1]
}
