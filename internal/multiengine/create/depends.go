package create

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// readDependencies records the containers with which the new one shares something, and
// replaces references to them by names that their engine knows: engines know neither
// NODE/name nor the swarm ID, which a rescheduled container keeps.
func (cr *Creator) readDependencies(ctx context.Context, r *Request) error {
	r.Dependencies = state.Dependencies(&r.host)
	if r.RescheduledID == "" {
		// A container that does not exist excludes no node: the engine then rejects the create with
		// Docker's own status and message, which clients recognize.
		r.Dependencies = slices.DeleteFunc(r.Dependencies, func(d placement.Dependency) bool {
			_, err := cr.cluster.Find(ctx, d.Target())
			return errdefs.IsNotFound(err)
		})
	}
	if len(r.Dependencies) == 0 {
		return nil
	}
	if err := cr.restrictToDependencies(ctx, r); err != nil {
		return err
	}
	host, err := r.body.Object("HostConfig")
	if err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	for key, list := range map[string][]string{"VolumesFrom": r.host.VolumesFrom, "Links": r.host.Links} {
		engines := make([]string, len(list))
		for i, given := range list {
			ref, _, _ := strings.Cut(given, ":")
			engines[i] = cr.nameOnEngine(ctx, ref) + given[len(ref):]
		}
		if !slices.Equal(engines, list) {
			rawjson.Must(host.Set(key, engines))
		}
	}
	for key, mode := range map[string]string{"NetworkMode": r.host.NetworkMode, "IpcMode": r.host.IpcMode, "PidMode": r.host.PidMode} {
		if ref, ok := strings.CutPrefix(mode, state.ContainerMode); ok && cr.nameOnEngine(ctx, ref) != ref {
			rawjson.Must(host.Set(key, state.ContainerMode+cr.nameOnEngine(ctx, ref)))
		}
	}
	rawjson.Must(r.body.Set("HostConfig", host))
	return nil
}

// restrictToDependencies restricts a container of a swarm to the nodes of the containers that it depends
// on. Placement would also accept any other node with a container of that name, and knows no tasks.
func (cr *Creator) restrictToDependencies(ctx context.Context, r *Request) error {
	if !cr.cluster.InSwarm() || r.RescheduledID != "" {
		return nil
	}
	var unresolved []placement.Dependency
	for _, d := range r.Dependencies {
		found, err := cr.cluster.Find(ctx, d.Target())
		if err != nil {
			unresolved = append(unresolved, d)
			continue
		}
		if d.Kind == "--volumes-from" {
			r.volumesFrom = append(r.volumesFrom, found)
		}
		if err := r.Restrict([]*engine.Engine{found.Engine}, "container "+d.Target()); err != nil {
			return err
		}
	}
	r.Dependencies = unresolved
	return nil
}

// resolveTaskAffinities replaces the names of tasks in affinities by the IDs of their containers, or
// by a value that matches nothing if they have none.
func (cr *Creator) resolveTaskAffinities(ctx context.Context, r *Request) {
	for i, e := range r.Affinities {
		if !strings.EqualFold(e.Key, "container") || !cr.cluster.NamesTask(e.Value) {
			continue
		}
		r.Affinities[i].Value += " (a task without a container)"
		if found, err := cr.cluster.Find(ctx, e.Value); err == nil {
			r.Affinities[i].Value = found.ID
		}
	}
}

// nameOnEngine returns the name by which a container's engine knows it. It returns ref
// itself if the engine accepts that, or if ref does not match exactly one container.
func (cr *Creator) nameOnEngine(ctx context.Context, ref string) string {
	found, err := cr.cluster.Find(ctx, ref)
	if err != nil || strings.HasPrefix(found.ID, ref) || slices.Contains(found.Names, state.PlainName(ref)) {
		return ref
	}
	return found.Name()
}
