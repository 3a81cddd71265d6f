package engineproxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
)

// swarmNetworkID returns the ID of the swarm network that an engine's network implements, or
// "" if it is an ordinary network. An engine in swarm mode of its own has swarm networks
// as such.
func swarmNetworkID(n *rawjson.Object) string {
	// A network that cannot be decoded was not created by skep.
	var labels map[string]string
	_, _ = n.Decode("Labels", &labels)
	var id, scope string
	if _, _ = n.Decode("Scope", &scope); scope == "swarm" {
		_, _ = n.Decode("Id", &id)
	}
	return cmp.Or(labels[skeplabel.Network], id)
}

// listNetworks lists the swarm's networks, followed by the engine's.
func (p *Proxy) listNetworks(w http.ResponseWriter, r *http.Request) error {
	if !p.swarm.Manages() {
		return p.forward(w, r)
	}
	filters, err := apifilter.Parse(r.URL.Query().Get("filters"))
	if err != nil {
		return err
	}
	networks, err := p.swarm.Networks(r.Context(), filters)
	if err != nil && !access.UserOf(r.Context()).IsAdmin() {
		return err // a router would drop all routes for a list without them
	}
	if err != nil {
		// The engine's networks stay usable without the swarm's.
		p.logger.Warn("cannot list the swarm's networks; listing only the engine's", "err", err)
		return p.forward(w, r)
	}
	return p.edit(w, r, p.ask, func(body []byte) ([]byte, error) {
		local, err := rawjson.ParseObjects(body)
		if err != nil {
			return nil, err
		}
		all := make([][]byte, 0, len(networks)+len(local))
		for _, n := range networks {
			entry, err := json.Marshal(n)
			if err != nil {
				return nil, err
			}
			all = append(all, entry)
		}
		for _, n := range local {
			if swarmNetworkID(n) == "" {
				all = append(all, n.Bytes())
			}
		}
		return append(append([]byte{'['}, bytes.Join(all, []byte{','})...), "]\n"...), nil
	})
}

// createNetwork creates overlay networks in the swarm. All others are created by the
// engine.
func (p *Proxy) createNetwork(w http.ResponseWriter, r *http.Request) error {
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	var want struct{ Name, Driver, Scope string }
	// If the body cannot be decoded, the engine returns the error.
	readable := json.Unmarshal(body, &want) == nil
	if readable && (want.Driver == "overlay" || want.Scope == "swarm") && p.swarm.Status() != string(node.Inactive) {
		made, err := p.swarm.CreateNetwork(r.Context(), body)
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusCreated, made)
	}
	name := want.Name[strings.LastIndexByte(want.Name, '/')+1:] // without the node of NODE/NAME
	if readable && p.swarm.Manages() && p.swarmHasNetwork(r.Context(), name) {
		return swarmapi.NameTaken(name)
	}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return p.forward(w, r)
}

// swarmHasNetwork reports whether a swarm network has that name. Local networks can be created while there is no
// leader, and one with that name would later get its containers. So this manager's own store answers then.
func (p *Proxy) swarmHasNetwork(ctx context.Context, name string) bool {
	similar, err := p.swarm.Networks(ctx, apifilter.New("name="+name))
	if err != nil {
		return p.node.HasNetwork(name)
	}
	return slices.ContainsFunc(similar, func(n network.Inspect) bool { return n.Name == name })
}

// inspectNetwork prefers an engine's network to a swarm network of the same name, unless
// the request names a scope.
func (p *Proxy) inspectNetwork(w http.ResponseWriter, r *http.Request, ref string) error {
	scope := r.URL.Query().Get("scope")
	switch {
	case !p.swarm.Manages():
		return p.forward(w, r)
	case scope == "swarm":
		return p.showNetwork(w, r, ref)
	case scope != "":
		if standIn, _ := p.standIn(r, ref); standIn != nil { // after an error, forward fails too
			return errdefs.ErrNotFound.WithMessage("network " + ref + " not found")
		}
		return p.forward(w, r)
	}
	return p.engineOrSwarm(w, r, ref, func(ref string) error { return p.showNetwork(w, r, ref) })
}

// showNetwork writes a swarm network, with the containers that it has on this node.
func (p *Proxy) showNetwork(w http.ResponseWriter, r *http.Request, ref string) error {
	given, _, _ := apiversion.CutPath(r.URL.Path)
	version, _ := apiversion.Parse(given) // zero if the path has none
	withStatus := apiversion.Base.Less(cmp.Or(version, p.apiVersion()))
	found, err := p.swarm.Network(r.Context(), ref, dockerapi.Bool(r, "verbose"), withStatus)
	if err != nil {
		return err
	}
	shown, err := json.Marshal(found)
	if err != nil {
		return err
	}
	// An error is ignored: the swarm network exists even while the engine is unavailable.
	if standIn, err := p.standIn(r, found.Name); err == nil && standIn != nil && swarmNetworkID(standIn) == found.ID {
		if containers, ok := standIn.Get("Containers"); ok {
			object, err := rawjson.ParseObject(shown)
			if err != nil {
				return err
			}
			object.SetRaw("Containers", containers)
			shown = object.Bytes()
		}
	}
	return dockerapi.WriteRaw(w, http.StatusOK, append(shown, '\n'))
}

// standIn returns the engine's network ref if it implements a swarm network, and nil
// otherwise.
func (p *Proxy) standIn(r *http.Request, ref string) (*rawjson.Object, error) {
	question := p.engine.outgoing(r)
	question.Method, question.Body, question.ContentLength = http.MethodGet, http.NoBody, 0
	question.URL.Path = "/networks/" + ref // without a version, it gets one that all engines have
	question.URL.RawPath, question.URL.RawQuery = "", ""
	resp, err := p.ask(question)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, nil
	}
	body, err := engine.ReadBody(resp.Body)
	if err != nil {
		return nil, err
	}
	found, err := rawjson.ParseObject(body)
	if err != nil || swarmNetworkID(found) == "" {
		return nil, err
	}
	return found, nil
}

func (p *Proxy) removeNetwork(w http.ResponseWriter, r *http.Request, ref string) error {
	if !p.swarm.Manages() {
		return p.forward(w, r)
	}
	return p.engineOrSwarm(w, r, ref, func(ref string) error {
		if err := p.swarm.RemoveNetwork(r.Context(), ref); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	})
}

// engineOrSwarm calls answer, which uses the swarm's networks, if the engine does not have the
// network ref, cannot reach it, or has it only as the local part of a swarm network. If the swarm does not
// have it either, the client gets the engine's response.
func (p *Proxy) engineOrSwarm(w http.ResponseWriter, r *http.Request, ref string, answer func(ref string) error) error {
	standIn, err := p.standIn(r, ref)
	switch {
	case err != nil: // the engine is unavailable
		if found := answer(ref); !errdefs.IsNotFound(found) {
			return found
		}
		return err
	case standIn != nil:
		// The swarm resolves ref itself: the label of a worker's network could name any other one.
		if err := answer(ref); !errdefs.IsNotFound(err) {
			return err
		}
		return p.forward(w, r) // left over from a deleted swarm network
	}
	resp, err := p.ask(p.engine.outgoing(r))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	// As one engine, a manager answers 503 if only lost nodes have parts of the network.
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusServiceUnavailable {
		if err := answer(ref); !errdefs.IsNotFound(err) {
			return err
		}
	}
	rawstream.Relay(w, resp)
	return nil
}

// pruneNetworks removes unused networks of the swarm and of the engine.
func (p *Proxy) pruneNetworks(w http.ResponseWriter, r *http.Request) error {
	filters, err := apifilter.Parse(r.URL.Query().Get("filters"))
	if err != nil {
		return err
	}
	if !p.swarm.Manages() {
		return p.forward(w, r)
	}
	if err := p.node.CheckQuorum(); err != nil {
		return err
	}
	if !filters.Contains("label!") { // engines exclude only what matches all label! values, so another would weaken the user's
		r = r.Clone(r.Context())
		query := r.URL.Query()
		query.Set("filters", filters.With("label!", skeplabel.Network).String())
		r.URL.RawQuery = query.Encode()
	}
	var incomplete error
	err = p.edit(w, r, p.ask, func(body []byte) ([]byte, error) {
		answer, err := rawjson.ParseObject(body)
		if err != nil {
			return nil, err
		}
		var removed []string
		if _, err := answer.Decode("NetworksDeleted", &removed); err != nil {
			return nil, err
		}
		ours, err := p.swarm.PruneNetworks(r.Context(), filters)
		if err != nil {
			incomplete = fmt.Errorf("removed the networks %q, but not all unused ones of the swarm: %w",
				slices.Concat(ours, removed), err)
			return nil, incomplete
		}
		if len(ours) > 0 {
			err = answer.Set("NetworksDeleted", append(ours, removed...))
		}
		return append(answer.Bytes(), '\n'), err
	})
	return cmp.Or(incomplete, err)
}
