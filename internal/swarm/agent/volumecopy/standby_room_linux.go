package volumecopy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// checkInstall is localvolume.Standbys.CheckInstall for this node. It changes nothing, so it does not end a round.
func (s *Server) checkInstall(r *http.Request, id string) error {
	tokens, err := tokensOf(r)
	if err != nil {
		return err
	}
	in, err := s.findStorage(r.Context())
	if err != nil {
		return err
	}
	b := standby{Server: s, storage: in, current: filepath.Join(in.root, standbysName, id, "current"), names: slices.Sorted(maps.Keys(tokens))}
	return b.checkOtherDisks(r.Context())
}

// checkOtherDisks returns an error if a disk lacks the room for the volumes that an installation must copy there. The volumes on
// the standby's own mount are only renamed.
func (b standby) checkOtherDisks(ctx context.Context) error {
	m := readManifest(b.current)
	needed := map[string]int64{} // by mount point
	for _, name := range b.names {
		i, tree := b.locate(m, name)
		if i < 0 || localvolume.Outermost(b.names, name) != name {
			continue
		}
		v, err := b.find(ctx, name)
		if err != nil {
			return err
		}
		disk := v.mountPointOf(cmp.Or(v.nearest, v.volumes))
		if disk == v.mountPointOf(v.root) {
			continue
		}
		size, _ := archive.Measure(ctx, filepath.Join(b.current, tree), nil) // a round may exchange the tree; the next check gets it
		needed[disk] += size.Bytes
		free, reserve, err := v.space()
		if err != nil {
			return err
		}
		if free-reserve < needed[disk] {
			return immovableError(fmt.Sprintf("the disk at %s has %s free, and the data needs %s", disk,
				units.BytesSize(float64(max(free-reserve, 0))), units.BytesSize(float64(needed[disk]))))
		}
	}
	return nil
}
