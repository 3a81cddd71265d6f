package volumes

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// RemoveVolume removes a volume from all engines that have it, or NODE/name from that node
// only. It removes none if one is in use. If an engine fails otherwise, the others continue, and the
// error lists where the volume was removed. With force, it is no error if the volume does not exist.
// For RunHere, see removeHere.
func (vs *Volumes) RemoveVolume(ctx context.Context, ref string, force bool) error {
	if name := state.PlainName(ref); vs.cluster.Config.RunHere && vs.cluster.InSwarm() && !strings.Contains(name, "/") {
		return vs.removeHere(ctx, name, force)
	}
	found := vs.volumes(ref)
	if vs.cluster.InSwarm() {
		node, name, hasNode := strings.Cut(state.PlainName(ref), "/")
		if !hasNode {
			node, name = "", node
		}
		record := vs.cluster.Config.Swarm.Volume(name)
		if record != nil && hasNode == (node != "") {
			return vs.removeRecorded(ctx, node, name, record, found, force)
		}
	}
	if len(found) == 0 && !force {
		return noSuchVolume(ref)
	}
	// Users rely on a volume that is in use being refused, so the other copies stay then, too.
	var used, others []*volume
	for _, v := range found {
		if IsLocal(v.Volume) && containerUsing(v) != nil {
			used = append(used, v)
		} else {
			others = append(others, v)
		}
	}
	removed, err := vs.removeAll(ctx, used, force, nil)
	if err == nil {
		_, err = vs.removeAll(ctx, others, force, removed)
	}
	return err
}

// removeAll removes volumes, and returns the engines that no longer have theirs, also with an error.
// The result and the error include removed, the engines on which the same request has removed the volume before.
func (vs *Volumes) removeAll(
	ctx context.Context, found []*volume, force bool, removed []*engine.Engine,
) ([]*engine.Engine, error) {
	query := url.Values{}
	if force {
		query.Set("force", "1")
	}
	var failed []fanout.Failure
	note := func(from *engine.Engine, err error) {
		if err != nil && !errdefs.IsNotFound(err) {
			failed = append(failed, fanout.Failure{From: from, Err: err})
			return
		}
		removed = append(removed, from)
	}
	var from []*engine.Engine
	local := map[*engine.Engine]*volume{}
	var shared []*volume
	for _, v := range found {
		if IsLocal(v.Volume) {
			from, local[v.engine] = append(from, v.engine), v
		} else {
			shared = append(shared, v)
		}
	}
	for _, r := range fanout.Ask(ctx, from, 0, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, vs.removeVolume(ctx, local[e], query)
	}) {
		note(r.From, r.Err)
	}
	if len(shared) > 0 {
		note(vs.removeShared(ctx, shared, query))
	}
	if len(failed) > 0 {
		return removed, fanout.PartialError(failed, namesOf(removed), "removed")
	}
	return removed, nil
}

func namesOf(engines []*engine.Engine) []string {
	names := make([]string, len(engines))
	for i, e := range engines {
		names[i] = e.Name()
	}
	return names
}

// removeShared removes a volume of a shared driver. One reachable engine removes it for all. An
// engine only knows about its own containers, so the request is not sent while a container on
// any engine uses the volume. If one engine rejects the request, no other is tried.
func (vs *Volumes) removeShared(ctx context.Context, known []*volume, query url.Values) (asked *engine.Engine, err error) {
	for _, v := range known {
		if user := containerUsing(v); user != nil {
			return v.engine, &engine.StatusError{Status: http.StatusConflict, Message: "remove " + v.Name + ": volume is in use - [" + user.ID + "]"}
		}
	}
	for _, v := range known {
		asked, err = v.engine, vs.removeVolume(ctx, v, query)
		var unreachable *engine.UnreachableError
		if !errors.As(err, &unreachable) {
			break
		}
	}
	on := make([]*engine.Engine, len(known))
	for i, v := range known {
		on[i] = v.engine
	}
	vs.cluster.RefreshEach(ctx, "volumes", on, (*engine.Engine).RefreshVolumes)
	return asked, err
}

// containerUsing returns a container that mounts the volume on the volume's engine, or nil.
func containerUsing(v *volume) *engine.Container {
	for _, candidate := range v.engine.Containers() {
		for _, mount := range candidate.Mounts {
			if mount.Name == v.Name {
				return candidate
			}
		}
	}
	return nil
}

func (vs *Volumes) removeVolume(ctx context.Context, v *volume, query url.Values) error {
	e := v.engine
	if !e.Answers() {
		reason := e.Status().Err
		if reason == nil {
			reason = errors.New("it is not connected")
		}
		return &engine.UnreachableError{Name: e.Name(), Address: e.Address().String(), Err: reason}
	}
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	err := e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/volumes/" + v.Name, Query: query}, nil, nil)
	vs.cluster.RefreshInventory(ctx, "volumes", e, e.RefreshVolumes)
	return err
}
