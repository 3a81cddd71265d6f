package precheck

import (
	"context"
	"errors"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Find is Engines.Inspect for a volume that may be bound to a directory. d may be nil.
//
// Such a volume is its directory. So if a node has that directory, but not the volume yet, Find creates the volume there.
// lacksDirectory is set if the node has neither, so that no task could start there.
func Find(
	ctx context.Context, engines localvolume.Engines, node, name string, d *localvolume.Definition,
) (_ localvolume.Facts, lacksDirectory bool, _ error) {
	found, err := engines.Inspect(ctx, node, name)
	if err != nil || found.Exists || d.DataDirectory() == "" {
		return found, false, err
	}
	dir, err := engines.Inspect(ctx, node, d.Directory())
	if errors.Is(err, localvolume.ErrNoDirectories) {
		return found, false, nil
	}
	if err != nil || !dir.KeepsData {
		return found, !dir.Exists, err
	}
	if err := engines.Define(ctx, node, *d); err != nil {
		return found, false, err
	}
	found, err = engines.Inspect(ctx, node, name)
	return found, false, err
}
