package reschedule

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// findOnEngine returns the container of a replica and its engine, even if the container is hidden.
// Both are nil if the engine does not answer or lacks the container.
func (s *Rescheduler) findOnEngine(r replica) (*engine.Engine, *engine.Container) {
	e, err := s.cluster.EngineOfNode(r.engine)
	if err != nil || !e.Answers() {
		return nil, nil
	}
	ec := e.Container(r.id)
	if ec == nil {
		return nil, nil
	}
	return e, ec
}

// supersede retires a container that was replaced while its engine did not answer. The
// container is stopped and renamed, and removed only if it holds no data.
func (s *Rescheduler) supersede(ctx context.Context, a action) error {
	e, ec := s.findOnEngine(a.replaced)
	if e == nil {
		return fmt.Errorf("%w: the container no longer exists", errNotNeeded)
	}
	if err := s.checkSurvivor(ctx, a); err != nil {
		return err
	}
	call := func(method, path string, query url.Values, in any) error {
		err := e.Call(ctx, engine.Request{Method: method, Path: "/containers/" + ec.ID + path, Query: query}, in, nil)
		if errdefs.IsNotFound(err) {
			return nil // removed by itself
		}
		return err
	}
	holds, err := s.holdsData(ctx, e, ec.ID)
	if err != nil {
		return err
	}
	// The restart policy would start a stopped container again when the daemon restarts.
	if err := call(http.MethodPost, "/update", nil, map[string]any{"RestartPolicy": map[string]any{"Name": "no"}}); err != nil {
		s.cluster.Config.Logger.Debug("cannot change the restart policy", "container", ec.ID, "err", err)
	}
	if ec.State.Paused {
		if err := call(http.MethodPost, "/unpause", nil, nil); err != nil {
			return err
		}
	}
	if err := call(http.MethodPost, "/stop", nil, nil); err != nil {
		return err
	}
	kept := state.SupersededName(ec.Name(), ec.ID)
	if err := call(http.MethodPost, "/rename", url.Values{"name": {kept}}, nil); err != nil {
		return err
	}
	if !holds {
		if err := call(http.MethodDelete, "", nil, nil); err != nil {
			s.cluster.Config.Logger.Warn("cannot remove a superseded container that holds no data", "name", kept, "engine", e.Name(), "err", err)
			holds = true
		}
	}
	s.cluster.Refresh(ctx, e, ec.ID)
	attributes := map[string]string{
		"name": a.replaced.name, "image": ec.Image, "com.docker.swarm.id": ec.Labels.Get(state.LabelSwarmID),
		"superseded.by": a.survivor.id, "kept": "no",
	}
	if holds {
		attributes["kept"] = kept
	}
	s.cluster.Config.Logger.Warn("container stopped: it was replaced while its engine did not answer", "name", a.replaced.name, "engine", e.Name(), "container", ec.ID, "kept", attributes["kept"], "by", a.survivor.id)
	s.events.Publish("container_superseded", e, ec.ID, attributes)
	return nil
}

// checkSurvivor asks the engine for the current state of the container that stays, because the
// cached state may be outdated and no other replica will be left.
func (s *Rescheduler) checkSurvivor(ctx context.Context, a action) error {
	if a.replaced.removed {
		return nil // none stays
	}
	e, ec := s.findOnEngine(a.survivor)
	if e == nil {
		return fmt.Errorf("%w: the container to be kept no longer exists", errNotNeeded)
	}
	var now struct{ State engine.ContainerState }
	if err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + ec.ID + "/json"}, nil, &now); err != nil {
		return fmt.Errorf("check the container to be kept: %w", err)
	}
	if a.survivor.running && !now.State.Running && !now.State.Restarting {
		return fmt.Errorf("%w: the container to be kept has stopped", errNotNeeded)
	}
	return nil
}

// initPath is where an engine mounts the program of --init. In many images, /sbin is a link to /usr/sbin.
const initPath = "/sbin/docker-init"

// holdsData reports whether removing the container would lose data: in anonymous volumes, which
// nothing else refers to, or in its own file system.
func (s *Rescheduler) holdsData(ctx context.Context, e *engine.Engine, id string) (bool, error) {
	var body []byte
	if err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + id + "/json"}, nil, &body); err != nil {
		return false, err
	}
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return false, fmt.Errorf("engine %s: inspect: %w", e.Name(), err)
	}
	host, err := o.Object("HostConfig")
	if err != nil {
		return false, fmt.Errorf("engine %s: inspect: %w", e.Name(), err)
	}
	var mounts []engine.Mount
	if _, err := o.Decode("Mounts", &mounts); err != nil {
		return false, fmt.Errorf("engine %s: inspect: %w", e.Name(), err)
	}
	named := create.NamedVolumes(host)
	for _, m := range mounts {
		if m.Type == "volume" && !named[m.Name] {
			return true, nil
		}
	}
	var hasInit bool
	if _, err := host.Decode("Init", &hasInit); err == nil && hasInit { // the engine does not list that mount
		mounts = append(mounts, engine.Mount{Destination: initPath}, engine.Mount{Destination: "/usr" + initPath})
	}
	var changes []struct{ Path string }
	if err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + id + "/changes"}, nil, &changes); err != nil {
		return true, nil // keep the container if the engine cannot list changes
	}
	return slices.ContainsFunc(changes, func(change struct{ Path string }) bool {
		// Ignore mount points, which the engine creates itself.
		return !slices.ContainsFunc(mounts, func(m engine.Mount) bool {
			return m.Destination == change.Path || strings.HasPrefix(m.Destination, change.Path+"/")
		})
	}), nil
}

// discard removes a container that has never run. The removal is not forced, so the engine
// rejects it if the container is running by now.
func (s *Rescheduler) discard(ctx context.Context, a action) error {
	e, ec := s.findOnEngine(a.replaced)
	if e == nil {
		return fmt.Errorf("%w: the container no longer exists", errNotNeeded)
	}
	if err := s.checkSurvivor(ctx, a); err != nil {
		return err
	}
	return s.removeUnused(ctx, e, ec.ID)
}

// removeUnused removes a container if its engine reports that it has never run.
func (s *Rescheduler) removeUnused(ctx context.Context, e *engine.Engine, id string) error {
	var now struct{ State engine.ContainerState }
	err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + id + "/json"}, nil, &now)
	switch {
	case errdefs.IsNotFound(err):
		return nil
	case err != nil:
		return err
	case state.HasStarted(&now.State):
		return errNotNeeded
	}
	err = e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/containers/" + id}, nil, nil)
	s.cluster.Refresh(ctx, e, id)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err == nil {
		s.cluster.Config.Logger.Info("removed a container that never ran", "engine", e.Name(), "container", id)
	}
	return err
}

// inspect completes the record of a container. After an error it is retried in the next pass.
func (s *Rescheduler) inspect(ctx context.Context, e *engine.Engine, id string) {
	ctx, cancel := context.WithTimeout(ctx, fanout.AnswerTimeout)
	defer cancel()
	var body []byte
	err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/" + id + "/json"}, nil, &body)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.inspecting, id)
	known := s.records[id]
	if known == nil {
		return
	}
	if err != nil {
		s.toInspect[id] = true // retry when the engine answers
		return
	}
	rec := *known
	if err := rec.readInspect(body); err != nil {
		s.cluster.Config.Logger.Error("cannot parse inspect output; the container will not be rescheduled if its engine fails", "container", id, "engine", e.Name(), "err", err)
		return
	}
	s.records[id], s.unsaved[id] = &rec, true
	s.Trigger()
}
