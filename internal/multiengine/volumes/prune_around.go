package volumes

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// usage says where containers use volumes.
type usage struct {
	engines map[string][]*engine.Engine // by the name of the volume
	unknown []string                    // the names of the engines whose containers this manager has not seen
}

// currentUsage returns the usage on all engines, or none if users see each engine's volume as a separate one. It leaves
// out recorded volumes, because the swarm knows which of their copies it needs.
func (vs *Volumes) currentUsage() usage {
	if vs.cluster.Config.RunHere || vs.cluster.Config.NodeNames {
		return usage{}
	}
	used := usage{engines: map[string][]*engine.Engine{}}
	for _, e := range vs.cluster.Engines() {
		if e.State() == engine.Pending {
			used.unknown = append(used.unknown, e.Name())
		}
		for _, c := range e.Containers() {
			for _, m := range c.Mounts {
				if m.Type == "volume" && !vs.isRecorded(m.Name) {
					used.engines[m.Name] = append(used.engines[m.Name], e)
				}
			}
		}
	}
	return used
}

func (vs *Volumes) isRecorded(name string) bool {
	return vs.cluster.InSwarm() && vs.cluster.Config.Swarm.Volume(name) != nil
}

// neededOn returns the volumes that the swarm needs on a node.
func (vs *Volumes) neededOn(node *engine.Identity) []string {
	if !vs.cluster.InSwarm() {
		return nil
	}
	return vs.cluster.Config.Swarm.NeededVolumes(node.ID)
}

// pruneAround prunes an engine, and keeps the volumes that are used on other engines, or that the swarm needs there. An
// engine's prune cannot leave out names, so it removes the others one by one. It returns nil if the engine can prune by
// itself. named is set if volumes with names are pruned too.
func (vs *Volumes) pruneAround(
	ctx context.Context, e *engine.Engine, used usage, filters apifilter.Args, named bool,
) (*rawjson.Object, error) {
	node := e.Identity()
	if node == nil {
		return nil, fmt.Errorf("engine %s is not connected", e.Name())
	}
	usedElsewhere := func(name string) bool {
		if named && len(used.unknown) > 0 && !state.IsFullID(name) { // anonymous volumes are named like IDs
			return !vs.isRecorded(name)
		}
		return len(used.engines[name]) > 0 && !slices.Contains(used.engines[name], e)
	}
	// An older copy may become the current one while the prune runs.
	mayBeKept := func(v *engine.Volume) bool { return vs.isRecorded(v.Name) || usedElsewhere(v.Name) }
	if !slices.ContainsFunc(e.Volumes(), mayBeKept) && len(vs.neededOn(node)) == 0 {
		return nil, nil
	}
	if err := filters.Validate("all", "label", "label!", "node"); err != nil {
		return nil, err
	}
	if !named {
		filters = filters.With("label", labelAnonymous)
	}
	names, err := prunable(ctx, e, filters)
	if err != nil {
		return nil, err
	}
	needed := vs.neededOn(node)
	isKept := func(name string) bool { return usedElsewhere(name) || slices.Contains(needed, name) }
	names = slices.DeleteFunc(names, isKept)
	var sizes map[string]int64
	if len(names) > 0 {
		sizes = vs.sizesOn(ctx, e)
	}
	deleted, reclaimed := []string{}, int64(0)
	for _, name := range names {
		if ctx.Err() != nil {
			break
		}
		if vs.isRecorded(name) && slices.Contains(vs.neededOn(node), name) {
			continue // a move or a service has begun to need it
		}
		err := e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/volumes/" + name}, nil, nil)
		switch {
		case err == nil:
			deleted, reclaimed = append(deleted, name), reclaimed+max(0, sizes[name])
		case !errdefs.IsConflict(err) && !errdefs.IsNotFound(err):
			vs.cluster.Config.Logger.Warn("pruning a volume failed", "node", e.Name(), "volume", name, "error", err)
		}
	}
	answer := new(rawjson.Object)
	rawjson.Must(answer.Set("VolumesDeleted", deleted))
	rawjson.Must(answer.Set("SpaceReclaimed", reclaimed))
	return answer, nil
}

// prunable returns the volumes that an engine's prune would remove: unused local ones without options.
func prunable(ctx context.Context, e *engine.Engine, filters apifilter.Args) ([]string, error) {
	var list struct {
		Volumes []struct {
			Name, Driver    string
			Labels, Options map[string]string
		}
	}
	query := url.Values{"filters": {apifilter.New("dangling=true").String()}}
	err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/volumes", Query: query}, nil, &list)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, v := range list.Volumes {
		if v.Driver == LocalDriver && len(v.Options) == 0 && filters.MatchLabels(v.Labels) {
			names = append(names, v.Name)
		}
	}
	return names, nil
}

// sizesOn returns the sizes of an engine's volumes in bytes, as far as the engine can measure them.
func (vs *Volumes) sizesOn(ctx context.Context, e *engine.Engine) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()
	sizes, err := e.VolumeSizes(ctx)
	if err != nil {
		vs.cluster.Config.Logger.Warn("measuring volumes failed; the prune reports too little reclaimed space",
			"node", e.Name(), "error", err)
	}
	return sizes
}
