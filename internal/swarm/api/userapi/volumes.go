package userapi

import (
	"encoding/json"
	"net/http"
	"path"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/access/scope"
)

// volumeFields omits the options of the driver, which may have passwords.
func volumeFields() fields {
	return whole("Name", "Driver", "Scope", "Labels", "CreatedAt", "Mountpoint")
}

func (a *API) listVolumes(w http.ResponseWriter, r request) error {
	shown := volumeFields()
	return a.filter(w, r.Request, func(body []byte) ([]byte, error) {
		list := struct{ Volumes json.RawMessage }{json.RawMessage("[]")}
		if err := json.Unmarshal(body, &list); err != nil {
			return nil, err
		}
		var err error
		list.Volumes, err = keepEach(list.Volumes, func(volume []byte) ([]byte, error) {
			if !r.seesEncodedVolume(volume) {
				return nil, nil
			}
			return shown.keep(volume)
		})
		if err != nil {
			return nil, err
		}
		return json.Marshal(list)
	})
}

func (a *API) inspectVolume(w http.ResponseWriter, r request) error {
	missing := errdefs.ErrNotFound.WithMessage("get " + r.name + ": no such volume")
	if !r.seesVolume(r.name, nil) {
		return missing
	}
	return a.filter(w, r.Request, func(body []byte) ([]byte, error) {
		if !r.seesEncodedVolume(body) {
			return nil, missing
		}
		return volumeFields().keep(body)
	})
}

func (a *API) putFiles(w http.ResponseWriter, r request) error {
	ctx, cancel := r.checkContext()
	defer cancel()
	leader, err := a.node.Node.Control(ctx)
	if err != nil {
		return err
	}
	if err := scope.Control(leader, r.user, a.node).CheckMount(ctx, r.URL.Query().Get("stack"), r.name); err != nil {
		return err
	}
	return a.pass(w, r)
}

// seesVolume reports whether the user sees the volume NAME or NODE/NAME.
func (r request) seesVolume(name string, labels map[string]string) bool {
	return r.user.SeesVolume(path.Base(name), labels)
}

func (r request) seesEncodedVolume(encoded []byte) bool {
	var v struct {
		Name   string
		Labels map[string]string
	}
	return json.Unmarshal(encoded, &v) == nil && r.seesVolume(v.Name, v.Labels)
}
