package clustertest

import (
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/reschedule"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// Rescheduling returns a configuration that detects failed engines and moves their containers
// quickly.
func Rescheduling() multiengine.Config {
	cfg := Fast()
	cfg.RescheduleAfter = 30 * time.Millisecond
	cfg.RescheduleStore = &MemoryStore{}
	return cfg
}

// RescheduleLabels returns the labels of containers that are rescheduled.
func RescheduleLabels(swarmID string, more ...string) map[string]string {
	labels := map[string]string{state.LabelReschedule: `["on-node-failure"]`, state.LabelSwarmID: ID(swarmID)}
	for i := 0; i < len(more); i += 2 {
		labels[more[i]] = more[i+1]
	}
	return labels
}

// Web returns a running container that is rescheduled.
func Web(swarmID string) enginetest.Container {
	return enginetest.Container{Name: "web-" + swarmID, Image: "busybox", Running: true, Labels: RescheduleLabels(swarmID)}
}

// Named returns an engine's container by name.
func Named(e *enginetest.Engine, name string) *enginetest.Container {
	for _, c := range e.Containers() {
		if c.Name == name {
			return &c
		}
	}
	return nil
}

// Runs reports whether an engine has a running container with this name.
func Runs(e *enginetest.Engine, name string) bool {
	c := Named(e, name)
	return c != nil && c.Running
}

// WaitRecorded waits until the records of n containers are complete.
func WaitRecorded(t *testing.T, cfg multiengine.Config, n int) {
	t.Helper()
	store := cfg.RescheduleStore.(*MemoryStore)
	enginetest.Eventually(t, "the containers are recorded", func() bool {
		store.mu.Lock()
		defer store.mu.Unlock()
		complete := 0
		for _, r := range store.records {
			if len(r.Body) > 0 && r.Networks != nil {
				complete++
			}
		}
		return complete == n
	})
}

// MemoryStore is a reschedule.Store in memory.
type MemoryStore struct {
	mu      sync.Mutex
	records map[string]reschedule.ContainerRecord
}

// Load implements reschedule.Store.
func (m *MemoryStore) Load() (all []reschedule.ContainerRecord, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.records {
		text, err := json.Marshal(r)
		if err != nil {
			return nil, err
		}
		var read reschedule.ContainerRecord
		if err := json.Unmarshal(text, &read); err != nil {
			return nil, err
		}
		all = append(all, read)
	}
	return all, nil
}

// Apply implements reschedule.Store.
func (m *MemoryStore) Apply(put []reschedule.ContainerRecord, gone []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.records == nil {
		m.records = map[string]reschedule.ContainerRecord{}
	}
	for _, r := range put {
		m.records[r.ID] = r
	}
	for _, id := range gone {
		delete(m.records, id)
	}
	return nil
}

// Complete reports whether the record of a container has all that recreates it.
func (m *MemoryStore) Complete(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.records[id].Body) > 0
}

// Size returns the number of records.
func (m *MemoryStore) Size() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.records)
}
