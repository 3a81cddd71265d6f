package images

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// provenDigest returns the digest that an image has in the repository of r, or "". An ID that is a
// manifest's digest is listed as one, too, but does not mean that a registry has the image.
func (r imageRef) provenDigest(img *engine.Image) string {
	if img.IDIsManifest {
		return ""
	}
	for _, d := range img.RepoDigests {
		if repository, digest, _ := strings.Cut(d, "@"); repository == r.repository() {
			return digest
		}
	}
	return ""
}

// repository returns the name without tag and digest, or "" if the reference is not a valid
// name.
func (r imageRef) repository() string {
	name, _, _ := strings.Cut(r.familiar, "@")
	return WithoutTag(name)
}

// identitySince is the first API version in which engines report the origin of an image.
var identitySince = apiversion.Version{Major: 1, Minor: 53}

// maxOrigins bounds the cache in imageOrigins.
const maxOrigins = 1024

// imageOrigins determines which images were pulled or pushed on engines whose image lists don't
// show it, and caches the result. The zero value is ready to use.
type imageOrigins struct {
	mu    sync.Mutex
	known map[imageName]bool // guarded by mu
}

type imageName struct{ id, repository string }

// inRegistry reports whether the engine has pulled the image from, or pushed it to, a
// repository of this name. False can also mean that the engine no longer knows.
func (o *imageOrigins) inRegistry(ctx context.Context, ref imageRef, h imageHolder) bool {
	if !h.image.IDIsManifest {
		return false // the image list would show it
	}
	if o.isKnown(ref, h.image) {
		return true
	}
	key := imageName{h.image.ID, ref.repository()}
	ctx, cancel := context.WithTimeout(ctx, fanout.AnswerTimeout)
	defer cancel()
	var repositories []string
	if id := h.Identity(); id != nil && !id.API.Less(identitySince) {
		for _, p := range identityOf(ctx, h).Pull {
			repositories = append(repositories, p.Repository)
		}
	} else {
		repositories = eventRepositories(ctx, h)
	}
	same := func(r string) bool { return withoutPort(parseImageRef(r).repository()) == withoutPort(key.repository) }
	if !slices.ContainsFunc(repositories, same) {
		return false
	}
	o.add(key)
	return true
}

// isKnown is like inRegistry, but does not ask an engine.
func (o *imageOrigins) isKnown(ref imageRef, img *engine.Image) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.known[imageName{img.ID, ref.repository()}]
}

func (o *imageOrigins) add(key imageName) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.known == nil || len(o.known) >= maxOrigins {
		o.known = map[imageName]bool{}
	}
	o.known[key] = true
}

var registryPort = regexp.MustCompile(`^([^/]+):[0-9]+/`)

// withoutPort removes the registry's port. Engines that report an image's origin omit it too.
func withoutPort(repository string) string { return registryPort.ReplaceAllString(repository, "$1/") }

// imageIdentity is what an engine reports as the origin of an image.
type imageIdentity struct {
	Pull  []struct{ Repository string }
	Build []struct{}
}

func identityOf(ctx context.Context, h imageHolder) imageIdentity {
	var image struct{ Identity imageIdentity }
	// Unversioned, because the API version that skep uses by default lacks this field. A failing
	// engine is treated like one that does not know the origin.
	_ = h.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/images/" + h.image.ID + "/json", Unversioned: true}, nil, &image)
	return image.Identity
}

// isBuild reports whether an engine says that it has built its image, and has not pushed it.
func isBuild(ctx context.Context, h imageHolder, patience time.Duration) bool {
	if id := h.Identity(); id == nil || id.API.Less(identitySince) || !h.Answers() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	identity := identityOf(ctx, h)
	return len(identity.Build) > 0 && len(identity.Pull) == 0
}

// mayBePushed reports whether a build under this name can be in a registry without a trace on its engine. Names
// without a slash are those of Docker Hub's official images.
func (r imageRef) mayBePushed(img *engine.Image) bool {
	return img.IDIsManifest && strings.Contains(r.familiar, "/")
}

// eventRepositories returns the repositories that images were pulled from or pushed to,
// according to the engine's past events. Engines keep only recent events.
func eventRepositories(ctx context.Context, h imageHolder) (repositories []string) {
	events, _ := state.PastEvents(ctx, h.Engine, time.Unix(0, 0), state.EngineNow(h.Engine))
	for _, e := range events {
		repository := parseImageRef(e.Actor.Attributes["name"]).repository()
		switch {
		case e.Type != "image":
		case e.Action == "pull", e.Action == "push":
			repositories = append(repositories, repository)
		case e.Action == "tag" && e.Actor.ID == h.image.ID: // earlier events were about other images
			repositories = slices.DeleteFunc(repositories, func(r string) bool { return r == repository })
		}
	}
	return repositories
}
