package volumecopy

import (
	"context"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/taskfilter"
)

// removeLeft is localvolume.Standbys.RemoveLeftCopy for this node. It removes only volumes that have their files in the
// engine's directory. The exited containers of tasks that refer to the volume go with it.
func (s *Server) removeLeft(ctx context.Context, name string, lastChange int64) (isGone bool, _ error) {
	end, err := s.staging.begin(ctx, name, operation{}, func(string) bool { return false })
	if err != nil {
		return false, err
	}
	defer end()
	v, err := s.find(ctx, name)
	if err != nil {
		return false, err
	}
	if !v.exists {
		return true, nil
	}
	if v.path != "" || !s.writable {
		return false, nil
	}
	ended, hasOthers, err := s.engine.containersWith(ctx, name)
	if err != nil || hasOthers {
		return false, err
	}
	size, err := v.measure(ctx, nil)
	if err != nil || size.LastChange != lastChange {
		return false, err
	}
	for _, id := range ended {
		if err := s.engine.call(ctx, http.MethodDelete, "/containers/"+id, nil, nil, nil); err != nil && !errdefs.IsNotFound(err) {
			return false, engineError(err)
		}
	}
	// The engine refuses this if a container has got the volume meanwhile.
	if err := s.engine.call(ctx, http.MethodDelete, "/volumes/"+name, nil, nil, nil); err != nil {
		return false, engineError(err)
	}
	return true, nil
}

// containersWith returns the IDs of the exited containers of tasks that refer to a volume, and whether any others do.
func (e localEngine) containersWith(ctx context.Context, volume string) (ended []string, hasOthers bool, _ error) {
	var listed []struct {
		ID     string
		State  container.ContainerState
		Labels map[string]string
	}
	if err := e.list(ctx, "/containers/json", "volume", volume, &listed); err != nil {
		return nil, false, err
	}
	for _, c := range listed {
		if _, isTask := c.Labels[taskfilter.Label]; !isTask || c.State != container.StateExited && c.State != container.StateCreated {
			return nil, true, nil
		}
		ended = append(ended, c.ID)
	}
	return ended, false, nil
}
