package simengine

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Network is a network of an engine.
type Network struct {
	ID         string // generated if empty
	Name       string
	Driver     string // default bridge
	Scope      string // default local
	Internal   bool
	Labels     map[string]string
	ConfigOnly bool
	Options    map[string]string

	created time.Time
}

// predefined are the networks that cannot be removed.
var predefined = []string{"bridge", "host", "none"}

func (n *Network) entry() map[string]any {
	return map[string]any{
		"Id": n.ID, "Name": n.Name, "Driver": n.Driver, "Scope": n.Scope, "Created": n.created.Format(time.RFC3339Nano),
		"EnableIPv6": false, "Internal": n.Internal, "Attachable": false, "Ingress": false,
		"IPAM":    map[string]any{"Driver": "default", "Options": nil, "Config": []any{}},
		"Options": orEmpty(n.Options), "Labels": orEmpty(n.Labels), "ConfigOnly": n.ConfigOnly,
	}
}

// details returns the additional fields of inspect. No containers are listed.
func (n *Network) details() map[string]any {
	entry := n.entry()
	entry["Containers"] = map[string]any{}
	return entry
}

// AddNetwork adds a network and returns its ID.
func (e *Engine) AddNetwork(n Network) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.addNetwork(n)
}

// addNetwork is AddNetwork; mu must be held, or the engine not shared yet.
func (e *Engine) addNetwork(n Network) string {
	if n.ID == "" {
		n.ID = e.newID()
	}
	n.Driver, n.Scope, n.created = cmp.Or(n.Driver, "bridge"), cmp.Or(n.Scope, "local"), time.Now().UTC()
	e.networks = append(e.networks, &n)
	e.emit("network", "create", n.ID, map[string]string{"name": n.Name, "type": n.Driver})
	return n.ID
}

// Networks returns the engine's networks by ID.
func (e *Engine) Networks() map[string]Network {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := make(map[string]Network, len(e.networks))
	for _, n := range e.networks {
		out[n.ID] = *n
	}
	return out
}

func (e *Engine) routeNetwork(w http.ResponseWriter, r *http.Request, rest string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	ref, verb, _ := strings.Cut(rest, "/")
	post := r.Method == http.MethodPost
	switch {
	case r.Method == http.MethodGet && rest == "":
		f, ok := readFilters(w, r.URL.Query(), "id", "name", "driver", "scope", "label")
		if !ok {
			return
		}
		list := []map[string]any{}
		for _, n := range e.networks {
			fits := f.any("id", func(v string) bool { return strings.HasPrefix(n.ID, v) }) &&
				f.any("name", func(v string) bool { return strings.Contains(n.Name, v) }) &&
				f.any("driver", func(v string) bool { return n.Driver == v }) &&
				f.any("scope", func(v string) bool { return n.Scope == v }) && f.labels(n.Labels)
			if fits {
				list = append(list, n.entry())
			}
		}
		writeJSON(w, http.StatusOK, list)
	case post && rest == "create":
		e.createNetwork(w, r)
	case post && rest == "prune":
		gone := []string{}
		for _, n := range slices.Clone(e.networks) {
			if !slices.Contains(predefined, n.Name) {
				gone = append(gone, n.Name)
				e.removeNetwork(n)
			}
		}
		writeJSON(w, http.StatusOK, map[string]any{"NetworksDeleted": gone})
	case post && (verb == "connect" || verb == "disconnect"):
		e.withNetwork(w, ref, func(n *Network) {
			e.emit("network", verb, n.ID, map[string]string{"name": n.Name, "type": n.Driver})
			w.WriteHeader(http.StatusOK)
		})
	case r.Method == http.MethodGet:
		e.withNetwork(w, rest, func(n *Network) { writeJSON(w, http.StatusOK, n.details()) })
	case r.Method == http.MethodDelete:
		e.withNetwork(w, rest, func(n *Network) {
			if slices.Contains(predefined, n.Name) {
				fail(w, http.StatusForbidden, n.Name+" is a pre-defined network and cannot be removed")
				return
			}
			e.removeNetwork(n)
			w.WriteHeader(http.StatusNoContent)
		})
	default:
		e.notSimulated(w, r)
	}
}

func (e *Engine) removeNetwork(n *Network) {
	e.networks = slices.DeleteFunc(e.networks, func(other *Network) bool { return other == n })
	e.emit("network", "destroy", n.ID, map[string]string{"name": n.Name, "type": n.Driver})
}

func (e *Engine) withNetwork(w http.ResponseWriter, ref string, do func(*Network)) {
	for _, n := range e.networks {
		if n.ID == ref || n.Name == ref || len(ref) >= 12 && strings.HasPrefix(n.ID, ref) {
			do(n)
			return
		}
	}
	fail(w, http.StatusNotFound, "network "+ref+" not found")
}

func (e *Engine) createNetwork(w http.ResponseWriter, r *http.Request) {
	var n Network
	if !readBody(w, r, &n) {
		return
	}
	if n.Name == "" {
		fail(w, http.StatusBadRequest, "network name cannot be empty")
		return
	}
	if slices.ContainsFunc(e.networks, func(other *Network) bool { return other.Name == n.Name }) {
		fail(w, http.StatusConflict, "network with name "+n.Name+" already exists")
		return
	}
	n.ID = ""
	writeJSON(w, http.StatusCreated, map[string]string{"Id": e.addNetwork(n), "Warning": ""})
}
