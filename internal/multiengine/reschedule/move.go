package reschedule

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/multiengine/volumes"
)

func (s step) String() string {
	switch s {
	case stepMove:
		return "recreate on another engine"
	case stepStart:
		return "start the replacement"
	case stepSupersede:
		return "stop the superseded container"
	case stepDiscard:
		return "remove the unused replica"
	default:
		return "step " + strconv.Itoa(int(s))
	}
}

// errNotNeeded is returned by an action that is no longer needed, for example because the
// engine is back.
var errNotNeeded = errors.New("no longer needed")

// apply executes one action.
func (s *Rescheduler) apply(ctx context.Context, a action, of ContainerRecord) error {
	ctx, cancel := context.WithTimeout(ctx, 2*create.Timeout)
	defer cancel()
	switch a.step {
	case stepMove:
		return s.move(ctx, of, a.run)
	case stepStart:
		on, _ := s.findOnEngine(a.survivor)
		if on == nil {
			return fmt.Errorf("%w: the container no longer exists", errNotNeeded)
		}
		if err := s.startReplacement(ctx, on, a.survivor.id, of); err != nil {
			return err
		}
		if a.survivor.generation > a.replaced.generation {
			s.recordMove(on, a.survivor.id, of)
		}
		return nil
	case stepSupersede:
		return s.supersede(ctx, a)
	case stepDiscard:
		return s.discard(ctx, a)
	}
	return nil
}

// checkStillFailed returns errNotNeeded if the failed engine answers again.
func (s *Rescheduler) checkStillFailed(of ContainerRecord) error {
	if e, host := s.snapshot().engineOf(&of); e != nil && host == hostAnswers {
		return fmt.Errorf("%w: engine %s answers again", errNotNeeded, e.Name())
	}
	return nil
}

// move recreates a container of a failed engine on another engine, with all its original
// placement constraints, and starts it if run is set.
func (s *Rescheduler) move(ctx context.Context, of ContainerRecord, run bool) error {
	if len(of.Body) == 0 || string(of.Body) == "null" { // an empty Body is null after a round trip through JSON
		return fmt.Errorf("engine %s failed before container %s was inspected: recreate it manually", of.EngineName, of.Name)
	}
	r, err := s.replacementRequest(ctx, of)
	if err != nil {
		return err
	}
	if err := s.checkStillFailed(of); err != nil {
		return err
	}
	if err := s.removeUnrecordedReplacements(ctx, of); err != nil {
		return err
	}
	answer, err := s.creator.CreateParsed(ctx, r)
	if err != nil {
		return err
	}
	var made struct {
		ID string `json:"Id"`
	}
	if err := json.Unmarshal(answer, &made); err != nil {
		return err
	}
	on, err := s.cluster.Container(made.ID)
	if err != nil {
		return err // not in its engine's inventory yet; the next pass starts it
	}
	s.cluster.Config.Logger.Info("container rescheduled", "name", of.Name, "from", of.EngineName, "to", on.Engine.Name(), "container", made.ID, "replaces", of.ID)
	if fresh := s.newLocalVolumes(of, on.Engine); len(fresh) > 0 {
		s.cluster.Config.Logger.Error("local volumes remain on the failed engine; the container starts with empty ones", "name", of.Name, "volumes", fresh)
	}
	if run {
		err = s.startReplacement(ctx, on.Engine, made.ID, of)
	} else {
		err = s.connectNetworks(ctx, on.Engine, made.ID, of)
	}
	if err == nil {
		s.recordMove(on.Engine, made.ID, of)
	}
	return err
}

// recordMove counts a move and publishes an event.
func (s *Rescheduler) recordMove(on *engine.Engine, id string, of ContainerRecord) {
	s.movesDone.Add(1)
	s.events.Publish("container_rescheduled", on, id, map[string]string{
		"name": of.Name, "com.docker.swarm.id": of.SwarmID, "replaces": of.ID, "from.node": of.EngineName,
	})
}

// replacementRequest returns the create request for a container's replacement.
func (s *Rescheduler) replacementRequest(ctx context.Context, of ContainerRecord) (*create.Request, error) {
	body, err := rawjson.ParseObject(of.Body)
	if err != nil {
		return nil, fmt.Errorf("record of container %s: %w", of.Name, err)
	}
	var labels map[string]string
	if _, err := body.Decode("Labels", &labels); err != nil {
		return nil, fmt.Errorf("record of container %s: %w", of.Name, err)
	}
	labels = maps.Clone(labels)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[state.LabelSwarmID], labels[state.LabelGeneration] = of.SwarmID, strconv.Itoa(of.Generation+1)
	rawjson.Must(body.Set("Labels", labels))
	var host engine.HostConfig
	if _, err := body.Decode("HostConfig", &host); err != nil {
		return nil, fmt.Errorf("record of container %s: %w", of.Name, err)
	}
	body = create.WithShares(body, s.cluster.Shares().FromEngine(host.CpuShares, max(of.EngineCPUs, 1)))
	// Attach the first network with the create request and the others before the start, because
	// older engines accept only one network when a container is created.
	if name, endpoint, ok := firstNetwork(of, host.NetworkMode); ok {
		rawjson.Must(body.Set("NetworkingConfig", map[string]any{"EndpointsConfig": map[string]json.RawMessage{name: endpoint}}))
	} else {
		body.Delete("NetworkingConfig")
	}
	query := url.Values{"name": {of.Name}}
	if of.Platform != "" {
		query.Set("platform", of.Platform)
	}
	r, err := s.creator.Parse(ctx, create.Options{Query: query, Body: body.Bytes(), Version: of.APIVersion}, of.ID)
	if err != nil {
		return nil, err
	}
	r.PinImage(of.Image)
	return r, s.restrictToNetworks(r, of)
}

// firstNetwork returns the endpoint settings of the network that the container is created on.
func firstNetwork(of ContainerRecord, mode string) (name string, endpoint json.RawMessage, ok bool) {
	name = networkOfMode(mode)
	endpoint, ok = of.Networks[name]
	return name, endpoint, ok
}

// networkOfMode returns the name of the network that a network mode stands for.
func networkOfMode(mode string) string {
	if mode == "" || mode == "default" {
		return "bridge"
	}
	return mode
}

// restrictToNetworks restricts the request to answering engines that have, or can join, all
// networks of the container.
func (s *Rescheduler) restrictToNetworks(r *create.Request, of ContainerRecord) error {
	var able []*engine.Engine
	var missing []string
	all := s.networks.All()
	for _, e := range s.cluster.Answering() {
		lacks := ""
		for name := range of.Networks {
			usable := func(n *networks.Network) bool { return n.Name == name && (!n.Local() || n.Has(e)) }
			if !networks.IsPredefined(name) && !s.networks.InSwarm(name) && !slices.ContainsFunc(all, usable) {
				lacks = name
				break
			}
		}
		if lacks == "" {
			able = append(able, e)
		} else {
			missing = append(missing, lacks+" on "+e.Name())
		}
	}
	if len(able) == 0 && len(missing) > 0 {
		return state.Errorf(errdefs.ErrFailedPrecondition, "no node that answers has all networks of container %s; create what is missing: %s", of.Name, state.SomeOf(missing))
	}
	return r.Restrict(able, "an engine that answers and has its networks")
}

// startReplacement connects a replacement to its networks and starts it.
func (s *Rescheduler) startReplacement(ctx context.Context, on *engine.Engine, id string, of ContainerRecord) error {
	if err := s.connectNetworks(ctx, on, id, of); err != nil {
		return err
	}
	if err := s.checkStillFailed(of); err != nil {
		return err
	}
	err := on.Call(ctx, engine.Request{Method: http.MethodPost, Path: "/containers/" + id + "/start"}, nil, nil)
	s.cluster.Refresh(ctx, on, id)
	return err
}

// connectNetworks connects a replacement to those networks of the original that it is not
// connected to yet.
func (s *Rescheduler) connectNetworks(ctx context.Context, on *engine.Engine, id string, of ContainerRecord) error {
	known := on.Container(id)
	all := s.networks.All()
	for _, name := range slices.Sorted(maps.Keys(of.Networks)) {
		if known == nil {
			break
		}
		if known.OnNetwork(name) || networkOfMode(known.Host.NetworkMode) == name {
			continue
		}
		if err := s.checkStillFailed(of); err != nil {
			return err
		}
		if i := slices.IndexFunc(all, func(n *networks.Network) bool { return n.Name == name && !n.Local() }); i >= 0 {
			s.releaseEndpoint(ctx, on, all[i].ID, of)
		}
		if err := s.networks.CheckJoin(on, name); err != nil {
			return fmt.Errorf("connect to network %s: %w", name, err)
		}
		body := map[string]any{"Container": id, "EndpointConfig": of.Networks[name]}
		connect := engine.Request{Method: http.MethodPost, Path: "/networks/" + url.PathEscape(name) + "/connect"}
		err := on.Call(ctx, connect, body, nil)
		if err != nil && !strings.Contains(err.Error(), "already exists in network") && !strings.Contains(err.Error(), "already attached") {
			return fmt.Errorf("connect to network %s: %w", name, err)
		}
	}
	return nil
}

// releaseEndpoint removes the endpoint of a container on a failed engine from a network that
// spans engines, because it may hold the IP address that the replacement needs. Errors are
// ignored: there may be no endpoint.
func (s *Rescheduler) releaseEndpoint(ctx context.Context, on *engine.Engine, network string, of ContainerRecord) {
	body := map[string]any{"Container": of.Name, "Force": true}
	err := on.Call(ctx, engine.Request{Method: http.MethodPost, Path: "/networks/" + network + "/disconnect"}, body, nil)
	if err != nil {
		s.cluster.Config.Logger.Debug("cannot remove the network endpoint of a container on a failed engine", "name", of.Name, "network", network, "err", err)
	}
}

// newLocalVolumes returns the local volumes of a container that were newly created on its new
// engine, while the failed engine may still have their data.
func (s *Rescheduler) newLocalVolumes(of ContainerRecord, on *engine.Engine) (names []string) {
	body, err := rawjson.ParseObject(of.Body)
	if err != nil {
		return nil
	}
	host, err := body.Object("HostConfig")
	if err != nil {
		return nil
	}
	for name := range create.NamedVolumes(host) {
		for _, v := range on.Volumes() {
			if v.Name == name && !volumes.IsLocal(v) {
				name = ""
			}
		}
		if name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
