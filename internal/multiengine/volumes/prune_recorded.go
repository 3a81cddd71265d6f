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
)

// pruneAroundRecords prunes an engine of a swarm, and keeps the volumes that the swarm needs there. An engine's
// prune cannot leave out names, so it removes the others one by one. It returns nil if the engine can prune by
// itself. named is set if volumes with names are pruned too.
func (vs *Volumes) pruneAroundRecords(
	ctx context.Context, e *engine.Engine, filters apifilter.Args, named bool,
) (*rawjson.Object, error) {
	swarm, node := vs.cluster.Config.Swarm, e.Identity()
	if node == nil {
		return nil, fmt.Errorf("engine %s is not connected", e.Name())
	}
	// An older copy may become the current one while the prune runs.
	recorded := func(v *engine.Volume) bool { return swarm.Volume(v.Name) != nil }
	if !slices.ContainsFunc(e.Volumes(), recorded) && len(swarm.NeededVolumes(node.ID)) == 0 {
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
	needed := swarm.NeededVolumes(node.ID)
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(needed, name) })
	var sizes map[string]int64
	if len(names) > 0 {
		sizes = vs.sizesOn(ctx, e)
	}
	deleted, reclaimed := []string{}, int64(0)
	for _, name := range names {
		if ctx.Err() != nil {
			break
		}
		if swarm.Volume(name) != nil && slices.Contains(swarm.NeededVolumes(node.ID), name) {
			continue // a move or a service has begun to need it
		}
		err := e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/volumes/" + name}, nil, nil)
		switch {
		case err == nil:
			deleted, reclaimed = append(deleted, name), reclaimed+sizes[name]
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
	var usage struct {
		Volumes []struct {
			Name      string
			UsageData struct{ Size int64 }
		}
	}
	request := engine.Request{Method: http.MethodGet, Path: "/system/df", Query: url.Values{"type": {"volume"}}}
	if err := e.Call(ctx, request, nil, &usage); err != nil {
		vs.cluster.Config.Logger.Warn("measuring volumes failed; the prune reports too little reclaimed space",
			"node", e.Name(), "error", err)
	}
	sizes := map[string]int64{}
	for _, v := range usage.Volumes {
		sizes[v.Name] = max(0, v.UsageData.Size)
	}
	return sizes
}
