package reschedule

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/skep/skep/internal/cluster/create"
	"github.com/skep/skep/internal/cluster/state"
	"github.com/skep/skep/internal/engine"
)

// In a swarm, engines are not asked how to recreate their containers. A record holds the request
// that a manager has accepted, and is stored in the swarm. From the container's engine come only
// two facts: whether it still has the container, and whether that runs.

// recordKind is the kind of these records in the swarm's state. Their keys are container IDs.
const recordKind = "container"

// recordTimeout bounds a write of a record. It includes the election of a new leader.
const recordTimeout = 10 * time.Second

// RecordContainer stores the request of a new container in the swarm, if the container is to move
// when its engine fails.
func (s *Rescheduler) RecordContainer(ctx context.Context, e *engine.Engine, id string, r *create.Request) error {
	if !s.cluster.InSwarm() || !state.IsRescheduled(r.Labels) {
		return nil
	}
	rec := newRecord(e, id, r, s.creator.BodyFor(e, r))
	rec.Created, rec.APIVersion, rec.Platform = time.Now(), r.Version, r.Query.Get("platform")
	if ec := e.Container(id); ec != nil && rec.Name == "" {
		rec.Name = ec.Name()
	}
	if endpoint, ok := rec.Networks["default"]; ok {
		delete(rec.Networks, "default")
		rec.Networks["bridge"] = endpoint
	}
	if replaced := s.storedRecord(r.RescheduledID); replaced != nil {
		rec.Networks = replaced.Networks // the request has only the first one
	}
	err := s.writeRecord(ctx, id, func(old []byte) ([]byte, error) {
		if before := decodeRecord(old); before != nil && before.EngineID != rec.EngineID {
			return nil, errors.New("a container of another node has the same ID")
		}
		return json.Marshal(rec)
	})
	if err != nil {
		return fmt.Errorf("this container will not move when its node fails, because its request was not stored; create it again: %w", err)
	}
	return nil
}

func (s *Rescheduler) writeRecord(ctx context.Context, id string, change func(old []byte) ([]byte, error)) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	return s.cluster.Config.Swarm.UpdateRecord(ctx, recordKind, id, change)
}

// changeRecord changes the stored record of a container on a node, if there is one. The record is
// deleted if change returns nil.
func (s *Rescheduler) changeRecord(ctx context.Context, nodeID, id string, change func(*ContainerRecord) (*ContainerRecord, error)) error {
	return s.writeRecord(ctx, id, func(old []byte) ([]byte, error) {
		rec := decodeRecord(old)
		if rec == nil || rec.EngineID != nodeID {
			return old, nil
		}
		rec, err := change(rec)
		if rec == nil || err != nil {
			return nil, err
		}
		return json.Marshal(rec)
	})
}

// storedRecord returns the record of a container in this manager's replica, or nil.
func (s *Rescheduler) storedRecord(id string) *ContainerRecord {
	return decodeRecord(s.cluster.Config.Swarm.Record(recordKind, id))
}

// decodeRecord returns nil if there is no valid record. Unrecorded then reports the container.
func decodeRecord(value []byte) *ContainerRecord {
	var rec ContainerRecord
	if json.Unmarshal(value, &rec) != nil {
		return nil
	}
	return &rec
}

// observation is the part of a record that follows from the state of the container and its engine.
type observation struct{ running, started, lost bool }

func observationOf(rec *ContainerRecord) observation {
	return observation{rec.Running, rec.Started, rec.Lost}
}

func (o observation) applyTo(rec *ContainerRecord) {
	rec.Running, rec.Started, rec.Lost = o.running, o.started, o.lost
}

// loadAccepted replaces s.records by the stored records, each with the latest known state of its
// container. It marks those as unsaved whose stored state is outdated. The caller must hold s.mu.
func (s *Rescheduler) loadAccepted(h *engineSnapshot) {
	before := s.records
	s.records = map[string]*ContainerRecord{}
	values := s.cluster.Config.Swarm.Records(recordKind)
	maps.DeleteFunc(s.unsaved, func(id string, _ bool) bool { return values[id] == nil })
	for id, value := range values {
		rec := decodeRecord(value)
		if toDelete := s.unsaved[id] && before[id] == nil; rec == nil || toDelete {
			continue
		}
		stored := observationOf(rec)
		if known := before[id]; known != nil && (known.seen || known.Lost) {
			observationOf(known).applyTo(rec)
			rec.seen = known.seen
		}
		ec := h.containerOf(rec)
		if ec != nil && state.IsSuperseded(ec) {
			s.forgetLocked(id)
			continue
		}
		if ec != nil {
			rec.observe(ec)
		}
		s.records[id] = rec
		if observationOf(rec) != stored {
			s.unsaved[id] = true
		}
	}
}

// containerOf returns the container of a record as its own engine lists it, or nil.
func (h *engineSnapshot) containerOf(rec *ContainerRecord) *engine.Container {
	if e := h.byID[rec.EngineID]; e != nil {
		return e.Container(rec.ID)
	}
	return nil
}

// saveAccepted stores the state of containers, and deletes the records of those that are gone. Only
// the leader writes: the other managers find the same changes again when they lead.
func (s *Rescheduler) saveAccepted(ctx context.Context, put []ContainerRecord, gone []string) error {
	if _, acting := s.term(ctx); !acting || ctx.Err() != nil {
		return nil
	}
	for _, now := range put {
		err := s.changeRecord(ctx, now.EngineID, now.ID, func(rec *ContainerRecord) (*ContainerRecord, error) {
			observationOf(&now).applyTo(rec)
			return rec, nil
		})
		if err != nil {
			return err
		}
	}
	for _, id := range gone {
		if err := s.writeRecord(ctx, id, func([]byte) ([]byte, error) { return nil, nil }); err != nil {
			return err
		}
	}
	return nil
}

// removeUnrecordedReplacements removes the containers that earlier attempts have created to
// replace a container, but could not record. They have never run, and occupy its name.
func (s *Rescheduler) removeUnrecordedReplacements(ctx context.Context, of ContainerRecord) error {
	if !s.cluster.InSwarm() {
		return nil
	}
	for _, found := range s.cluster.WithSwarmID(of.SwarmID) {
		if state.Generation(found.Labels) <= of.Generation || !found.Engine.Answers() || s.isRecorded(found) {
			continue
		}
		if err := s.removeUnused(ctx, found.Engine, found.ID); err != nil && !errors.Is(err, errNotNeeded) {
			return err
		}
	}
	return nil
}

func (s *Rescheduler) isRecorded(found *state.Container) bool {
	rec := s.storedRecord(found.ID)
	return rec != nil && rec.EngineID == state.NodeInfoOf(found.Engine).ID
}

// maxNamed is how many containers of one node Unrecorded names.
const maxNamed = 20

// Unrecorded returns a warning for each node of a swarm with containers that ask to be rescheduled
// but have no record: those that were created on the node's own engine, or by an older release.
func (s *Rescheduler) Unrecorded() (warnings []string) {
	var asking []*state.Container
	s.cluster.EachContainer(func(found *state.Container) bool {
		if state.IsRescheduled(found.Labels) && !state.IsSuperseded(found.Container) {
			asking = append(asking, found)
		}
		return true
	})
	byNode := map[string][]string{}
	for _, found := range asking {
		if !s.isRecorded(found) {
			byNode[found.Engine.Name()] = append(byNode[found.Engine.Name()], found.Name())
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		names := slices.Sorted(slices.Values(byNode[node]))
		list := fmt.Sprintf("%.200q", names[:min(len(names), maxNamed)])
		if len(names) > maxNamed {
			list += " and " + strconv.Itoa(len(names)-maxNamed) + " more"
		}
		warnings = append(warnings, "These containers will not move when node "+node+" fails, because no manager has recorded them: "+
			list+". Remove them, and run them again on a manager with -e reschedule:on-node-failure")
	}
	return warnings
}
