package build

import (
	"net/http"
	"net/url"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine/builds"
)

// build chooses an engine and streams the build context to it.
func (b *Router) build(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	query := r.URL.Query()
	find := b.cluster.Builds.PlaceBuild
	switch version := query.Get("version"); {
	case version == "" || version == "1":
	case version != "2":
		return dockerapi.Invalid("invalid version %q of the builder: use 1 or 2", version)
	case builds.IsUpload(query):
		return b.upload(w, r, query)
	default:
		find = b.cluster.Builds.PlaceBuildKit
	}
	b.cluster.Images.Sync(r.Context())
	place, err := find(r.Context(), query)
	if err != nil {
		return err
	}
	defer place.Release()
	w = WithWarning(w, r, b.cluster.Images.PrepareBuilder(r.Context(), place.Engine))
	answerWhileReading(w)
	defer b.cluster.Images.BeginBuild(place.Engine)()
	return dockerapi.Forward(w, r, place.Engine, "/build", dockerapi.ForwardOptions{
		Query:    place.Query,
		BodyRead: func() { b.cluster.Images.Sync(r.Context()) },
	})
}

// answerWhileReading allows the response to start before the build context has been read
// to its end, which may never happen: engines reject some builds at once, and the client
// must be able to read why. The connection is closed after the response. If it were
// reused, net/http would read the rest of the context after the handler has returned,
// concurrently with the next request, and panic.
func answerWhileReading(w http.ResponseWriter) {
	_ = http.NewResponseController(w).EnableFullDuplex()
	w.Header().Set("Connection", "close")
}

// upload forwards a build context to the engine that runs the build.
func (b *Router) upload(w http.ResponseWriter, r *http.Request, query url.Values) error {
	answerWhileReading(w)
	to, leave, err := b.cluster.Builds.UploadEngine(r.Context(), query)
	if err != nil {
		return err
	}
	defer leave()
	return dockerapi.Forward(w, r, to, "/build", dockerapi.ForwardOptions{})
}

func (b *Router) cancel(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
	return b.cluster.Builds.CancelBuild(r.Context(), r.URL.Query(), dockerapi.VersionOf(r))
}

func (b *Router) prune(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	answer, err := b.cluster.Builds.PruneBuilds(r.Context(), r.URL.Query(), dockerapi.VersionOf(r))
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, answer)
}
