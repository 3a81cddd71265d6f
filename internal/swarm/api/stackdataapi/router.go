// Package stackdataapi has the routes with which skep down lists the data of a stack, and deletes its volumes.
package stackdataapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// leaderTimeout limits the wait for the leader.
const leaderTimeout = 30 * time.Second

// Router implements dockerapi.Router. Its caller checks that the user may deploy.
type Router struct {
	// CurrentView returns a state that the leader has just confirmed.
	CurrentView func(context.Context) (*store.View, error)
	Engines     Engines
}

// Engines are the engines of all nodes.
type Engines interface {
	EngineVolumes(context.Context) []scope.Volume
	// RemoveVolume is docker volume rm, for NAME or NODE/NAME.
	RemoveVolume(ctx context.Context, ref string) error
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	path := volumestatus.StackDataPath("{name}")
	return []dockerapi.Route{
		{Method: http.MethodGet, Path: path, Handler: s.list},
		{Method: http.MethodDelete, Path: path, Handler: s.delete},
	}
}

func (s Router) open(ctx context.Context, stack string) (*survey, error) {
	u := access.UserOf(ctx)
	if !u.Sees(map[string]string{swarmv1.LabelStack: stack}) {
		return nil, access.Denied("user %s with the role %s may not use the stack %s", u.Name, u.Role, stack)
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	view, err := s.CurrentView(ctx)
	if err != nil {
		return nil, errdefs.ErrUnavailable.WithMessage("the swarm's leader does not answer: " + err.Error())
	}
	return &survey{view: view, stack: stack, data: stackdata.Read(view), volumes: s.Engines.EngineVolumes(ctx), isAdmin: u.IsAdmin()}, nil
}

func (s Router) list(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	in, err := s.open(r.Context(), vars["name"])
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, in.describe(in.names(), in.whyStays))
}

// delete checks all volumes before it deletes the first. The user has confirmed their names while the stack's services could still
// show that they are its own, so it does not ask for the stack's label on them.
func (s Router) delete(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	in, err := s.open(r.Context(), vars["name"])
	if err != nil {
		return err
	}
	if len(records.ServicesOf(in.view, in.stack)) > 0 {
		return errdefs.ErrConflict.WithMessage("the stack " + in.stack + " still has services")
	}
	names := slices.DeleteFunc(in.names(), func(name string) bool { return !slices.Contains(r.URL.Query()["volume"], name) })
	data := in.describe(names, in.whyProtected)
	if len(data.Obstacles) > 0 {
		return errdefs.ErrFailedPrecondition.WithMessage("no volume was deleted: " + strings.Join(data.Obstacles, "; "))
	}
	for _, item := range data.Items {
		if why := in.whyProtected(item.Volume); why != "" {
			return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("no volume was deleted: %s must stay, because %s", item.Volume, why))
		}
		// Without the record of its volume, the leader would keep the standby as the last copy of lost data.
		if item.Kind == volumestatus.StandbyItem {
			return errdefs.ErrConflict.WithMessage(fmt.Sprintf("the standby on %s is being removed", item.Node))
		}
	}
	for _, name := range names {
		if err := s.deleteVolume(r.Context(), name, data.Items); err != nil {
			return err
		}
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// deleteVolume deletes the older copies first. So the record, which names them, stays until they are gone.
func (s Router) deleteVolume(ctx context.Context, name string, items []volumestatus.DataItem) error {
	var refs []string
	for _, item := range items {
		isUntracked := item.Kind == volumestatus.VolumeItem && item.IsUntracked
		if item.Volume == name && item.Stays == "" && (item.Kind == volumestatus.OlderItem || isUntracked) {
			refs = append(refs, item.Node.ID+"/"+item.Place)
		}
	}
	for _, ref := range append(refs, name) {
		if err := s.Engines.RemoveVolume(ctx, ref); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}
