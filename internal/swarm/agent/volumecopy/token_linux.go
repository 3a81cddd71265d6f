package volumecopy

import (
	"context"
	"errors"
	"net/http"

	"github.com/containerd/errdefs"
	volumetypes "github.com/moby/moby/api/types/volume"

	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// inspect describes a directory if path is one, and else a volume.
func (s *Server) inspect(ctx context.Context, name, path string) (localdata.Data, error) {
	if localvolume.IsDirectory(path) {
		return s.examine(ctx, path)
	}
	found, err := s.engine.lookUp(ctx, name)
	if found == nil {
		return localdata.Data{Empty: true}, err
	}
	data, err := s.machine.Volume(ctx, found)
	if !errors.Is(err, localdata.ErrHalfReplaced) {
		return data, err
	}
	if _, err := s.examine(ctx, localdata.DirectoryOf(found)); err != nil {
		return data, err
	}
	return s.machine.Volume(ctx, found)
}

func (s *Server) retire(ctx context.Context, name, token string) error {
	found, err := s.engine.lookUp(ctx, name)
	if found == nil || found.Driver != "local" {
		return err
	}
	return localdata.Retire(found.Mountpoint, token)
}

// lookUp returns the engine's description of a volume, or nil if there is none.
func (e localEngine) lookUp(ctx context.Context, name string) (*volumetypes.Volume, error) {
	if localvolume.IsDirectory(name) {
		return nil, nil
	}
	var found volumetypes.Volume
	err := e.call(ctx, http.MethodGet, "/volumes/"+name, nil, nil, &found)
	switch {
	case errdefs.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, engineError(err)
	}
	return &found, nil
}
