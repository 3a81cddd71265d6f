package image

import (
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images"
)

// noFilterParam is the API version that removed the parameter filter, which is an image
// reference.
var noFilterParam = apiversion.Version{Major: 1, Minor: 41}

func (i *Router) list(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	query, version := r.URL.Query(), dockerapi.VersionOf(r)
	filters, err := apifilter.Parse(query.Get("filters"))
	if err != nil {
		return err
	}
	if reference := query.Get("filter"); reference != "" && version.Less(noFilterParam) {
		filters = filters.With("reference", reference)
	}
	list, err := i.cluster.Images.ListImages(r.Context(), images.ListOptions{
		All: dockerapi.Bool(r, "all"), Filters: filters, Version: version,
		SharedSize: dockerapi.Bool(r, "shared-size"), Manifests: dockerapi.Bool(r, "manifests"),
		Identity: dockerapi.Bool(r, "identity"),
	})
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, list)
}

// inspect returns the response of the first engine that has the image. It skips engines
// that have just lost the image or are unreachable.
func (i *Router) inspect(suffix string) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		engines, ref, err := i.cluster.Images.ImageHolders(vars["name"])
		if err != nil {
			return err
		}
		var body []byte
		for _, e := range engines {
			err = e.Call(r.Context(), engine.Request{
				Method: http.MethodGet, Path: "/images/" + ref + suffix, Query: r.URL.Query(), Version: dockerapi.VersionOf(r),
			}, nil, &body)
			if !errdefs.IsNotFound(err) && !unreachable(err) {
				break
			}
		}
		if err != nil {
			return err
		}
		return dockerapi.WriteRaw(w, http.StatusOK, body)
	}
}

func unreachable(err error) bool {
	var u *engine.UnreachableError
	return errors.As(err, &u)
}

// forwardFirst forwards a request to the first reachable engine. The request must not
// have a body, because a body could be sent only once.
func forwardFirst(w http.ResponseWriter, r *http.Request, engines []*engine.Engine, path string, query url.Values) (err error) {
	for _, e := range engines {
		err = dockerapi.Forward(w, r, e, path, dockerapi.ForwardOptions{Query: query, NoBody: true})
		if !unreachable(err) {
			break
		}
	}
	return err
}

// forwardToAny forwards requests to which all engines give the same response, because they query a
// registry.
func (i *Router) forwardToAny(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	engines, err := i.cluster.AnyEngines()
	if err != nil {
		return err
	}
	return forwardFirst(w, r, engines, r.URL.Path, r.URL.Query())
}

func (i *Router) save(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	names := r.URL.Query()["names"]
	if len(names) == 0 {
		return dockerapi.Invalid("no image is named: give names=IMAGE, as often as there are images")
	}
	return i.saveAll(w, r, i.cluster.Images.WithAllTags(names))
}

func (i *Router) saveAll(w http.ResponseWriter, r *http.Request, names []string) error {
	engines, refs, err := i.cluster.Images.HoldersOfAll(names)
	if err != nil {
		return err
	}
	query := r.URL.Query()
	query["names"] = refs
	return forwardFirst(w, r, engines, "/images/get", query)
}

func (i *Router) saveOne(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	names := i.cluster.Images.WithAllTags([]string{vars["name"]})
	if _, _, err := i.cluster.Images.ImageHolders(names[0]); err != nil {
		return err // as an engine words it
	}
	return i.saveAll(w, r, names)
}

// push forwards a push without its body: credentials are in a header, and engines ignore
// the body that old clients send.
func (i *Router) push(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	name, query := vars["name"], r.URL.Query()
	if tag := query.Get("tag"); tag != "" {
		name += ":" + tag
	}
	o := images.PushOptions{Query: query, RegistryAuth: r.Header.Get("X-Registry-Auth"), Version: dockerapi.VersionOf(r)}
	return stream(w, func(emit images.Emit) error { return i.cluster.Images.Push(r.Context(), name, o, emit) })
}

func (i *Router) tag(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	if err := i.cluster.Images.TagImage(r.Context(), vars["name"], r.URL.Query(), dockerapi.VersionOf(r)); err != nil {
		return err
	}
	w.WriteHeader(http.StatusCreated)
	return nil
}

func (i *Router) remove(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	if strings.TrimSpace(vars["name"]) == "" {
		return dockerapi.Invalid("image name cannot be blank")
	}
	if !dockerapi.Bool(r, "force") {
		if err := i.cluster.Images.CheckUnused(r.Context(), vars["name"]); err != nil {
			return err
		}
	}
	removed, err := i.cluster.Images.RemoveImage(r.Context(), vars["name"], r.URL.Query(), dockerapi.VersionOf(r))
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, removed)
}

func (i *Router) prune(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	answer, err := i.cluster.Images.PruneImages(r.Context(), r.URL.Query(), dockerapi.VersionOf(r))
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, answer)
}
