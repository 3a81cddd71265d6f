package userapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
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
	if err := a.checkMount(r, r.URL.Query().Get("stack"), r.name); err != nil {
		return err
	}
	return a.pass(w, r)
}

func (a *API) checkMount(r request, stack, volume string) error {
	ctx, cancel := r.checkContext()
	defer cancel()
	leader, err := a.node.Node.Control(ctx)
	if err != nil {
		return err
	}
	return scope.Control(leader, r.user, a.node).CheckMount(ctx, stack, volume)
}

// stackOfVolume returns a stack of the user in which a service may mount a volume, or an error.
func (a *API) stackOfVolume(r request, volume string) (stack string, err error) {
	err = errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf(
		"%.80q is not a named volume of the stack %s; ask an admin", volume, strings.Join(r.user.Stacks, " or ")))
	for _, stack := range r.user.Stacks {
		if strings.HasPrefix(volume, stack+"_") && !strings.Contains(volume, "/") {
			if err = a.checkMount(r, stack, volume); err == nil {
				return stack, nil
			}
		}
	}
	return "", err
}

func (a *API) listStackVolumes(w http.ResponseWriter, r request) error {
	if !slices.Contains(r.user.Stacks, r.name) {
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("%.80q is not one of your stacks; ask an admin", r.name))
	}
	return a.pass(w, r)
}

// transferVolumes allows an export or an import of volumes that the user's services may mount.
func (a *API) transferVolumes(w http.ResponseWriter, r request) error {
	query := r.URL.Query()
	for _, name := range append(query["with"], r.name) {
		stack, err := a.stackOfVolume(r, name)
		if err != nil {
			return err
		}
		query.Set("stack", stack)
	}
	r.Request = r.Clone(r.Context())
	r.URL.RawQuery = query.Encode()
	return a.pass(w, r)
}

// failOver allows a failover if all volumes of the standby are the user's.
func (a *API) failOver(w http.ResponseWriter, r request) error {
	if _, err := a.stackOfVolume(r, r.name); err != nil {
		return err
	}
	ctx, cancel := r.checkContext()
	defer cancel()
	leader, err := a.node.Node.Volumes(ctx)
	if err != nil {
		return err
	}
	list, err := leader.List(ctx, &skepv1.ListVolumesRequest{Volume: r.name})
	if err != nil {
		return swarmapi.VolumeError(err)
	}
	var v struct{ Standby volumestatus.Standby }
	if err := json.Unmarshal(slices.Concat(list.GetVolumes()...), &v); err != nil {
		return err
	}
	for _, name := range v.Standby.Volumes {
		if _, err := a.stackOfVolume(r, name); errdefs.IsPermissionDenied(err) {
			return errdefs.ErrPermissionDenied.WithMessage("its standby also has data outside your stacks; ask an admin")
		} else if err != nil {
			return err
		}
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
