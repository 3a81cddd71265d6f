package reschedule

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/state"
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
		return fmt.Errorf("this container will not move when its node fails, "+
			"because its request was not stored; create it again: %w", err)
	}
	return nil
}

func (s *Rescheduler) writeRecord(ctx context.Context, id string, change func(old []byte) ([]byte, error)) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	return s.cluster.Config.Swarm.UpdateRecord(ctx, recordKind, id, change)
}

// recordChange returns a record with a change, or nil to delete it. It may modify its argument.
type recordChange func(*ContainerRecord) (*ContainerRecord, error)

// changeRecord changes the stored record of a container on a node, if there is one.
func (s *Rescheduler) changeRecord(ctx context.Context, nodeID, id string, change recordChange) error {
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

// observation is the part of a record that follows from what engines report.
type observation struct{ running, started, removed bool }

func observationOf(rec *ContainerRecord) observation {
	return observation{rec.Running, rec.Started, rec.Removed}
}

func (o observation) applyTo(rec *ContainerRecord) {
	rec.Running, rec.Started, rec.Removed = o.running, rec.Started || o.started, rec.Removed || o.removed
}

// loadAccepted replaces s.records by the stored records, each with the latest known state of its
// container. A record with an outdated stored state becomes unsaved. The caller must hold s.mu.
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
		if known := before[id]; known != nil && (known.seen || known.Removed) {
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
		rec.Lost = !s.cluster.Config.Swarm.HasNode(rec.EngineID)
		s.records[id] = rec
		delete(s.unsaved, id)
		if observationOf(rec) != stored {
			s.unsaved[id] = true
		}
	}
	s.forgetLost()
}

// forgetLost deletes the records on removed nodes that have no more to move: those nodes do not
// return. The caller must hold s.mu.
func (s *Rescheduler) forgetLost() {
	started := map[string]int{} // the latest generation that has run, by swarm ID
	for _, rec := range s.records {
		if rec.Started {
			started[rec.SwarmID] = max(started[rec.SwarmID], rec.Generation)
		}
	}
	for id, rec := range s.records {
		if rec.Lost && (rec.Removed || rec.Generation < started[rec.SwarmID]) {
			s.forgetLocked(id)
		}
	}
}

// errNotLeader makes a manager keep its changes until the leader has stored the same ones, or it leads.
var errNotLeader = errors.New("this manager is not the leader")

// saveAccepted stores the state of containers, and deletes the records of those that are gone.
func (s *Rescheduler) saveAccepted(ctx context.Context, put []ContainerRecord, gone []string) error {
	if _, acting := s.term(ctx); !acting || ctx.Err() != nil {
		return errNotLeader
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
