package engineinfo

import (
	"context"
	"errors"
	"net/http"

	"github.com/skep/skep/internal/docker/engine"
)

// Status is the engine's present state.
type Status struct {
	Err      error  // why it does not answer
	Hostname string // the last known one
	Version  string // empty if it has not described itself in time
	// InSwarm is set if the engine's own swarm mode is on. Managers are the node IDs of that swarm's managers.
	InSwarm  bool
	Managers []string
}

// Examine asks the engine for its state until ctx is done. A ping decides whether it answers, since /info is slow
// on a busy machine.
func (d *Describer) Examine(ctx context.Context) (s Status) {
	s.Hostname = d.Hostname
	d.mu.Lock()
	if d.info != nil {
		s.Hostname = d.info.Name
	}
	d.mu.Unlock()
	if s.Err = d.get(ctx, "/_ping", nil); s.Err != nil {
		if ctx.Err() != nil {
			s.Err = errors.New("a ping timed out")
		}
		return s
	}
	info := d.refresh(ctx)
	if info == nil {
		return s
	}
	s.Hostname, s.Version = info.Name, info.ServerVersion
	s.InSwarm = info.Swarm.LocalNodeState != "" && info.Swarm.LocalNodeState != "inactive"
	for _, m := range info.Swarm.RemoteManagers {
		s.Managers = append(s.Managers, m.NodeID)
	}
	return s
}

// SwarmModeIsOff reports whether a ping shows that the engine's own swarm mode is off. Engines before version 23 do not
// say. It is much cheaper than Examine, for which the engine runs several programs.
func (d *Describer) SwarmModeIsOff(ctx context.Context) bool {
	resp, err := d.engine.Do(ctx, engine.Request{Method: http.MethodHead, Path: "/_ping", Unversioned: true})
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.Header.Get("Swarm") == "inactive"
}
