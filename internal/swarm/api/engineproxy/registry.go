package engineproxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/registry"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/registryauth"
)

const (
	// lookupTimeout is how long the lookup of a service's image waits. Engines give up earlier on a registry
	// that they cannot reach, and Docker's SDK for Python gives up on a request after a minute.
	lookupTimeout = 45 * time.Second
	// unreachableFor is how long lookups for services skip a registry that has let one time out. Otherwise
	// each service of a stack would wait twice: for the client's lookup, and for ours.
	unreachableFor = 10 * time.Second
)

// registries asks registries about images. It does so through the engine, which has their certificates,
// mirrors and proxies.
type registries struct {
	engine  *upstream
	helpers registryauth.Helpers

	mu          sync.Mutex
	unreachable map[string]outage // by the registry's host; guarded by mu
}

type outage struct {
	err   error
	until time.Time
}

// Digest implements serviceimage.Registry.
func (g *registries) Digest(ctx context.Context, image, auth string) (string, error) {
	if err := g.recentOutage(image); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	body, err := g.lookUp(ctx, image, auth)
	if err != nil {
		return "", err
	}
	var found registry.DistributionInspect
	if err := json.Unmarshal(body, &found); err != nil {
		return "", fmt.Errorf("decode the registry's response: %w", err)
	}
	if err := found.Descriptor.Digest.Validate(); err != nil {
		return "", fmt.Errorf("the registry's digest: %w", err)
	}
	return found.Descriptor.Digest.String(), nil
}

// serveLookup answers GET /distribution/NAME/json on a manager. It tells the next request on the connection
// which image the client has asked about.
func (g *registries) serveLookup(w http.ResponseWriter, r *http.Request) error {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	image := strings.TrimSuffix(strings.TrimPrefix(path, "/distribution/"), "/json")
	dockerapi.SetLookedUpImage(r, image)
	body, err := g.lookUp(r.Context(), image, r.Header.Get("X-Registry-Auth"))
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, body)
}

func isLookup(method, path string) bool {
	return method == http.MethodGet && strings.HasPrefix(path, "/distribution/") && strings.HasSuffix(path, "/json")
}

// lookUp returns the engine's description of an image in its registry.
func (g *registries) lookUp(ctx context.Context, image, stored string) (body []byte, err error) {
	err = g.helpers.Try(ctx, image, stored, func(auth string) (err error) {
		body, err = g.askEngine(ctx, image, auth)
		return err
	})
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("the lookup in the registry %s has timed out", registryauth.Host(image))
	}
	g.recordResult(image, err)
	return body, err
}

func (g *registries) askEngine(ctx context.Context, image, auth string) ([]byte, error) {
	ctx, stop := g.engine.whileResponsive(ctx)
	defer stop()
	to := url.URL{Path: "/distribution/" + image + "/json"}
	return g.engine.get(ctx, to.RequestURI(), http.Header{"X-Registry-Auth": {auth}})
}

func (g *registries) recordResult(image string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, host := time.Now(), registryauth.Host(image)
	maps.DeleteFunc(g.unreachable, func(other string, o outage) bool { return other == host || now.After(o.until) })
	if registryauth.TimedOut(err) {
		g.unreachable[host] = outage{err, now.Add(unreachableFor)}
	}
}

// recentOutage returns the error of a recent lookup that has timed out at the image's registry, or nil.
func (g *registries) recentOutage(image string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if o := g.unreachable[registryauth.Host(image)]; time.Now().Before(o.until) {
		return o.err
	}
	return nil
}
