package volumes

import (
	"context"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/prune"
)

// labelAnonymous marks volumes that were created without a name, on engines with API 1.42 or
// later.
const labelAnonymous = "com.docker.volume.anonymous"

// pruneAnonymousOnly is the API version from which a prune removes only anonymous volumes by
// default.
var pruneAnonymousOnly = apiversion.Version{Major: 1, Minor: 42}

// PruneVolumes removes unused volumes on all engines. From API 1.42 on, it removes only
// anonymous volumes unless the filter all is set. With Config.NodeNames, the response lists
// local volumes as NODE/name. It keeps the volumes that may be in use on another engine, and in a swarm
// those that services or moves need.
func (vs *Volumes) PruneVolumes(ctx context.Context, filters apifilter.Args, v apiversion.Version) ([]byte, error) {
	all, err := filters.GetBool("all", false)
	if err != nil {
		return nil, err
	}
	used := vs.currentUsage(ctx)
	return prune.Send(ctx, vs.cluster, prune.Request{
		Path: "/volumes/prune", Filters: filters, Version: v, Deleted: "VolumesDeleted",
		Shared: func(e *engine.Engine) (names []string) {
			for _, v := range e.Volumes() {
				if !IsLocal(v) {
					names = append(names, v.Name)
				}
			}
			return names
		},
		Instead: func(ctx context.Context, e *engine.Engine) (*rawjson.Object, error) {
			return vs.pruneAround(ctx, e, used, filters.Without("node"), v)
		},
		Adapt: func(e *engine.Engine, f apifilter.Args) apifilter.Args {
			id := e.Identity()
			if id == nil || v.Less(pruneAnonymousOnly) || !id.API.Less(pruneAnonymousOnly) {
				return f
			}
			// An older engine always removes all unused volumes, including named ones, and does
			// not know the filter all. It does not label anonymous volumes either, so with a
			// filter for this label it removes none of the volumes that the client expects to
			// keep.
			if f = f.Without("all"); !all {
				f = f.With("label", labelAnonymous)
			}
			return f
		},
	})
}
