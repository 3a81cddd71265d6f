package reschedule

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// The methods of this file add later requests of users to the record of a container in a swarm.
// They are called when the engine has carried the request out. Without a swarm they do nothing,
// because the container is inspected after each change.

// RecordName records the new name of a container.
func (s *Rescheduler) RecordName(ctx context.Context, found *state.Container, name string) error {
	return s.amend(ctx, found, func(rec *ContainerRecord) (*ContainerRecord, error) {
		rec.Name = name
		return rec, nil
	})
}

// RecordNetwork records that a container was connected to a network with these endpoint settings,
// or disconnected from it if they are nil.
func (s *Rescheduler) RecordNetwork(ctx context.Context, found *state.Container, network string, endpoint json.RawMessage) error {
	return s.amend(ctx, found, func(rec *ContainerRecord) (*ContainerRecord, error) {
		return rec, rec.setNetwork(network, endpoint)
	})
}

// setNetwork adds or removes a network. If the network mode no longer names one of the container's
// networks, it becomes another one, or none.
func (r *ContainerRecord) setNetwork(network string, endpoint json.RawMessage) error {
	body, err := rawjson.ParseObject(r.Body)
	if err != nil {
		return err
	}
	host, err := body.Object("HostConfig")
	if err != nil {
		return err
	}
	var mode string
	if _, err := host.Decode("NetworkMode", &mode); err != nil {
		return err
	}
	if r.Networks == nil {
		r.Networks = map[string]json.RawMessage{}
	}
	delete(r.Networks, network)
	delete(r.Networks, "none")
	if endpoint != nil {
		r.Networks[network] = endpoint
	}
	if mode != "none" && (endpoint != nil || networkOfMode(mode) != network) {
		return nil
	}
	rawjson.Must(host.Set("NetworkMode", modeFor(r.Networks, mode)))
	rawjson.Must(body.Set("HostConfig", host))
	r.Body = body.Bytes()
	return nil
}

// RecordUpdate records the body of a request to update a container's resources or restart policy.
func (s *Rescheduler) RecordUpdate(ctx context.Context, found *state.Container, update []byte) error {
	return s.amend(ctx, found, func(rec *ContainerRecord) (_ *ContainerRecord, err error) {
		rec.Body, err = withUpdate(rec.Body, update)
		return rec, err
	})
}

// RecordRemoval deletes the record of a container. The leader would do that, too, but only when
// the engine no longer lists the container.
func (s *Rescheduler) RecordRemoval(ctx context.Context, found *state.Container) {
	if !s.mayHaveRecord(found) {
		return
	}
	if err := s.deleteRecord(ctx, found); err != nil {
		s.cluster.Config.Logger.Warn("cannot delete the record of a removed container; the next leader will",
			"name", found.Name(), "err", err)
	}
}

// deleteRecord deletes a record, after it has marked the containers that this one has replaced.
func (s *Rescheduler) deleteRecord(ctx context.Context, found *state.Container) error {
	nodeID := state.NodeInfoOf(found.Engine).ID
	if removed := s.storedRecord(found.ID); removed != nil && removed.EngineID == nodeID && removed.Generation > 0 {
		h := s.snapshot()
		for _, value := range s.cluster.Config.Swarm.Records(recordKind) {
			older := decodeRecord(value)
			if older == nil || !isUnreachablePredecessor(older, removed, h) {
				continue
			}
			err := s.changeRecord(ctx, older.EngineID, older.ID, func(rec *ContainerRecord) (*ContainerRecord, error) {
				rec.Removed = true
				return rec, nil
			})
			if err != nil {
				return err
			}
		}
	}
	return s.changeRecord(ctx, nodeID, found.ID, func(*ContainerRecord) (*ContainerRecord, error) { return nil, nil })
}

// mayHaveRecord reports whether a container may have a record in a swarm. Its label covers a record
// that has not reached this manager's replica yet.
func (s *Rescheduler) mayHaveRecord(found *state.Container) bool {
	return s.cluster.InSwarm() && (state.IsRescheduled(found.Labels) || s.isRecorded(found))
}

func (s *Rescheduler) amend(ctx context.Context, found *state.Container, change recordChange) error {
	if !s.mayHaveRecord(found) {
		return nil
	}
	if err := s.changeRecord(ctx, state.NodeInfoOf(found.Engine).ID, found.ID, change); err != nil {
		return fmt.Errorf("container %s was changed, but would move without the change when its node fails; "+
			"undo and repeat it: %w", found.Name(), err)
	}
	return nil
}

// updatableFields are the fields of HostConfig that an update changes.
var updatableFields = []string{
	"BlkioWeight", "CpuPeriod", "CpuQuota", "CpuRealtimePeriod", "CpuRealtimeRuntime", "CpuShares", "CpusetCpus", "CpusetMems",
	"Memory", "MemoryReservation", "MemorySwap", "NanoCpus", "PidsLimit", "RestartPolicy",
}

// withUpdate returns the body of a create with the values of an update.
func withUpdate(create, update []byte) ([]byte, error) {
	body, err := rawjson.ParseObject(create)
	if err != nil {
		return nil, err
	}
	host, err := body.Object("HostConfig")
	if err != nil {
		return nil, err
	}
	changes, err := rawjson.ParseObject(update)
	if err != nil {
		return nil, err
	}
	for _, field := range updatableFields {
		if value, ok := changes.Get(field); ok && !keepsValue(field, value) {
			host.SetRaw(field, value)
		}
	}
	rawjson.Must(body.Set("HostConfig", host))
	return body.Bytes(), nil
}

// keepsValue reports whether a value in an update leaves the field as it is.
func keepsValue(field string, value json.RawMessage) bool {
	text := strings.TrimSpace(string(value))
	switch field {
	case "PidsLimit": // 0 removes the limit
		return text == "null"
	case "RestartPolicy":
		var policy struct{ Name string }
		return json.Unmarshal(value, &policy) != nil || policy.Name == ""
	}
	return slices.Contains([]string{"null", "0", `""`}, text)
}
