package container

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/create"
)

func (c *Router) list(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	query := r.URL.Query()
	filters, err := apifilter.Parse(query.Get("filters"))
	if err != nil {
		return err
	}
	limit, _ := strconv.Atoi(query.Get("limit")) // like engines, treat an invalid number as no limit
	list, err := c.cluster.Containers.List(r.Context(), containers.ListOptions{
		All: dockerapi.Bool(r, "all"), Limit: limit, Before: query.Get("before"), Since: query.Get("since"),
		Size: dockerapi.Bool(r, "size"), Health: apiversion.Base.Less(dockerapi.VersionOf(r)), Filters: filters,
	})
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_ = list.Write(w) // fails only if the client has disconnected
	return nil
}

func (c *Router) inspect(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	body, err := c.cluster.Containers.Inspect(r.Context(), vars["name"], r.URL.Query(), dockerapi.VersionOf(r))
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, body)
}

func (c *Router) create(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	if body == nil {
		return dockerapi.Invalid("config cannot be empty in order to create a container")
	}
	c.cluster.Images.Sync(r.Context())
	answer, err := c.cluster.Creator.Create(r.Context(), create.Options{
		Query: r.URL.Query(), Body: body, RegistryAuth: r.Header.Get("X-Registry-Auth"), Version: dockerapi.VersionOf(r),
	})
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusCreated, answer)
}

func (c *Router) rename(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	found, err := c.unowned(r, vars["name"])
	if err != nil {
		return err
	}
	if err := c.cluster.Rename(r.Context(), found.ID, r.URL.Query().Get("name")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (c *Router) update(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	found, err := c.unowned(r, vars["name"])
	if err != nil {
		return err
	}
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	if body == nil {
		body = []byte("{}")
	}
	answer, err := c.cluster.Update(r.Context(), found, body, dockerapi.VersionOf(r))
	if err != nil {
		return engine.RenameInError(err, found.ID, vars["name"])
	}
	return dockerapi.WriteRaw(w, http.StatusOK, answer)
}

func (c *Router) remove(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	if dockerapi.Bool(r, "link") {
		return c.removeLink(w, r, vars["name"])
	}
	found, err := c.unowned(r, vars["name"])
	if err != nil {
		return err
	}
	query := r.URL.Query()
	query.Del("link") // SDKs send link=False, which Remove would take for the removal of a link
	if err := c.cluster.Remove(r.Context(), found.ID, query); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// removeLink removes the link CONTAINER/ALIAS. Neither container is removed.
func (c *Router) removeLink(w http.ResponseWriter, r *http.Request, link string) error {
	slash := strings.LastIndexByte(link, '/')
	if slash <= 0 {
		return dockerapi.Invalid("%s is no link: give it as CONTAINER/ALIAS", link)
	}
	found, err := c.unowned(r, link[:slash])
	if errdefs.IsNotFound(err) {
		return errdefs.ErrNotFound.WithMessage("No such container: " + link) // the engine's own text
	}
	if err != nil {
		return err
	}
	// The engine identifies links by container name, not by ID.
	return dockerapi.Forward(w, r, found.Engine, "/containers/"+found.Name()+link[slash:], dockerapi.ForwardOptions{
		Answered: func(*http.Response) {
			c.cluster.Refresh(r.Context(), found.Engine, found.ID)
			c.cluster.RefreshLinked(r.Context(), found.Engine, found.Host.Links)
		},
	})
}

func (c *Router) prune(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	filters, err := apifilter.Parse(r.URL.Query().Get("filters"))
	if err != nil {
		return err
	}
	answer, err := c.cluster.Containers.PruneContainers(r.Context(), filters)
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, answer)
}

// createExec creates an exec and records its engine: later requests contain only the
// exec's ID.
func (c *Router) createExec(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	found, err := c.cluster.Reachable(r.Context(), vars["name"])
	if err != nil {
		return err
	}
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	var answer []byte
	err = found.Engine.Call(r.Context(), engine.Request{
		Method: http.MethodPost, Path: path(found, "/exec"), Query: r.URL.Query(), Version: dockerapi.VersionOf(r),
	}, json.RawMessage(body), &answer)
	if err != nil {
		return err
	}
	var created struct {
		ID string `json:"Id"`
	}
	if err := json.Unmarshal(answer, &created); err != nil {
		return err
	}
	if err := c.cluster.Containers.RememberExec(created.ID, found.Engine); err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusCreated, answer)
}

// stats streams statistics. Clients that stream the same container share one request to
// the engine.
func (c *Router) stats(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	found, err := c.cluster.Reachable(r.Context(), vars["name"])
	if err != nil {
		return err
	}
	if r.URL.Query().Has("stream") && !dockerapi.Bool(r, "stream") {
		return dockerapi.Forward(w, r, found.Engine, path(found, "/stats"), dockerapi.ForwardOptions{})
	}
	started := false
	w.Header().Set("Content-Type", "application/json")
	err = c.cluster.Containers.FollowStats(r.Context(), found, dockerapi.VersionOf(r), func(sample []byte) error {
		started = true
		if _, err := w.Write(sample); err != nil {
			return err
		}
		return http.NewResponseController(w).Flush()
	})
	if !started {
		return err
	}
	if errdefs.IsUnavailable(err) {
		// The status has been sent, and samples have no field for errors. Writes fail only if the client is gone.
		_, _ = w.Write([]byte(dockerapi.LostMessage(found.Engine) + "\n"))
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	return nil
}
