package userapi

import (
	"encoding/json"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
)

// The networks of engines belong to no stack, so users with stacks get only those of the swarm.

func (a *API) listNetworks(w http.ResponseWriter, r request) error {
	if r.user.SeesAll() {
		return a.pass(w, r)
	}
	filters, err := apifilter.Parse(r.URL.Query().Get("filters"))
	if err != nil {
		return err
	}
	all, err := a.swarm.Networks(r.Context(), filters)
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, all)
}

func (a *API) inspectNetwork(w http.ResponseWriter, r request) error {
	if r.user.SeesAll() {
		return a.pass(w, r)
	}
	if scope := r.URL.Query().Get("scope"); scope != "" && scope != "swarm" {
		return errdefs.ErrNotFound.WithMessage("network " + r.name + " not found")
	}
	found, err := a.swarm.Network(r.Context(), r.name, dockerapi.Bool(r.Request, "verbose"), false)
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, found)
}

func (a *API) createNetwork(w http.ResponseWriter, r request) error {
	body, err := dockerapi.ReadJSON(r.Request)
	if err != nil {
		return err
	}
	var want struct{ Driver string }
	if json.Unmarshal(body, &want) == nil && want.Driver != "overlay" { // without one, it would be a bridge
		return access.Denied("the role %s allows only networks with the Driver overlay: add --driver overlay", r.user.Role)
	}
	made, err := a.swarm.CreateNetwork(r.Context(), body)
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusCreated, made)
}

func (a *API) removeNetwork(w http.ResponseWriter, r request) error {
	if err := a.swarm.RemoveNetwork(r.Context(), r.name); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
