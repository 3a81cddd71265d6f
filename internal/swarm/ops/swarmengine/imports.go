package swarmengine

import (
	"context"

	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// CheckImport implements localvolume.Imports.
func (v *volumes) CheckImport(ctx context.Context, node, attempt string, parts []localvolume.Part, mayBeUsed bool) error {
	return v.whileAnswering(ctx, "", node, func(ctx context.Context) error {
		return v.serverOf(node).CheckImport(ctx, attempt, parts, mayBeUsed)
	})
}

// CommitImport implements localvolume.Imports.
func (v *volumes) CommitImport(ctx context.Context, node, attempt string, parts []localvolume.Part) (older map[string]string, err error) {
	err = v.change(ctx, node, func(ctx context.Context, n volumecopy.Node) (err error) {
		older, err = n.CommitImport(ctx, attempt, parts)
		return err
	})
	return older, err
}

// DiscardImport implements localvolume.Imports.
func (v *volumes) DiscardImport(ctx context.Context, node, attempt string, parts []localvolume.Part) error {
	return v.whileAnswering(ctx, "", node, func(ctx context.Context) error {
		return v.serverOf(node).DiscardImport(ctx, attempt, parts)
	})
}
