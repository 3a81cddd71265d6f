package simengine

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Volume is a volume of an engine.
type Volume struct {
	Name       string // generated if empty
	Driver     string // default local
	Scope      string // default local
	Mountpoint string // generated if empty
	Labels     map[string]string
	DriverOpts map[string]string

	created time.Time
}

func (v *Volume) entry() map[string]any {
	return map[string]any{
		"Name": v.Name, "Driver": v.Driver, "Scope": v.Scope, "Mountpoint": v.Mountpoint,
		"Labels": v.Labels, "Options": v.DriverOpts, "CreatedAt": v.created.Format(time.RFC3339),
	}
}

// AddVolume adds a volume.
func (e *Engine) AddVolume(v Volume) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addVolume(v)
}

func (e *Engine) addVolume(v Volume) *Volume {
	if v.Name == "" {
		v.Name = e.newID()
	}
	v.Driver, v.Scope = cmp.Or(v.Driver, "local"), cmp.Or(v.Scope, "local")
	v.Mountpoint, v.created = cmp.Or(v.Mountpoint, "/var/lib/docker/volumes/"+v.Name+"/_data"), time.Now().UTC()
	e.volumes = append(e.volumes, &v)
	e.emit("volume", "create", v.Name, map[string]string{"driver": v.Driver})
	return &v
}

// RemoveVolume removes a volume.
func (e *Engine) RemoveVolume(name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if v := e.volume(name); v != nil {
		e.removeVolume(v)
	}
}

func (e *Engine) removeVolume(v *Volume) {
	e.volumes = slices.DeleteFunc(e.volumes, func(other *Volume) bool { return other == v })
	e.emit("volume", "destroy", v.Name, map[string]string{"driver": v.Driver})
}

// Volumes returns the engine's volumes by name.
func (e *Engine) Volumes() map[string]Volume {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := make(map[string]Volume, len(e.volumes))
	for _, v := range e.volumes {
		out[v.Name] = *v
	}
	return out
}

func (e *Engine) volume(name string) *Volume {
	if i := slices.IndexFunc(e.volumes, func(v *Volume) bool { return v.Name == name }); i >= 0 {
		return e.volumes[i]
	}
	return nil
}

func (e *Engine) routeVolume(w http.ResponseWriter, r *http.Request, rest string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case r.Method == http.MethodGet && rest == "":
		f, ok := readFilters(w, r.URL.Query(), "name", "driver", "label", "dangling")
		if !ok {
			return
		}
		list := []map[string]any{}
		for _, v := range e.volumes {
			fits := f.any("name", func(s string) bool { return strings.Contains(v.Name, s) }) &&
				f.any("driver", func(s string) bool { return v.Driver == s }) && f.labels(v.Labels) &&
				f.any("dangling", func(s string) bool { return (s == "true" || s == "1") != e.isMounted(v) })
			if fits {
				list = append(list, v.entry())
			}
		}
		writeJSON(w, http.StatusOK, map[string]any{"Volumes": list, "Warnings": nil})
	case r.Method == http.MethodPost && rest == "create":
		e.createVolume(w, r)
	case r.Method == http.MethodPost && rest == "prune":
		gone := []string{}
		for _, v := range slices.Clone(e.volumes) {
			gone = append(gone, v.Name)
			e.removeVolume(v)
		}
		writeJSON(w, http.StatusOK, map[string]any{"VolumesDeleted": gone, "SpaceReclaimed": 100 * len(gone)})
	case r.Method == http.MethodGet:
		e.withVolume(w, rest, func(v *Volume) { writeJSON(w, http.StatusOK, v.entry()) })
	case r.Method == http.MethodDelete:
		e.withVolume(w, rest, func(v *Volume) {
			e.removeVolume(v)
			w.WriteHeader(http.StatusNoContent)
		})
	default:
		e.notSimulated(w, r)
	}
}

// isMounted reports whether a container was given a mount with the name of v.
func (e *Engine) isMounted(v *Volume) bool {
	for _, c := range e.containers {
		if strings.Contains(string(c.mounts), `"Name":"`+v.Name+`"`) {
			return true
		}
	}
	return false
}

func (e *Engine) withVolume(w http.ResponseWriter, name string, do func(*Volume)) {
	if v := e.volume(name); v != nil {
		do(v)
		return
	}
	fail(w, http.StatusNotFound, "get "+name+": no such volume")
}

// createVolume creates a volume, or returns the existing one with this name.
func (e *Engine) createVolume(w http.ResponseWriter, r *http.Request) {
	var v Volume
	if !readBody(w, r, &v) {
		return
	}
	made := e.volume(v.Name)
	if made == nil {
		made = e.addVolume(v)
	}
	writeJSON(w, http.StatusCreated, made.entry())
}
