// Package labelset holds the labels of containers in little memory. The containers of a service differ only in the
// labels that name their task and node, so they share one map with all others.
package labelset

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"
)

// ownKeys has the labels that differ between the containers of a service.
var ownKeys = [...]string{
	"com.docker.swarm.node.id", "com.docker.swarm.task.id", "com.docker.swarm.task.name", "skep.task",
}

// DiffersInReplicas reports whether each container of a service has its own value for a label.
func DiffersInReplicas(key string) bool { return slices.Contains(ownKeys[:], key) }

// Set is an immutable set of labels. The zero value is empty.
type Set struct {
	common map[string]string
	own    *[len(ownKeys)]string // the values of ownKeys, "" for those that are unset or in common; may be nil
}

// Of returns a set with these labels. It does not copy them.
func Of(labels map[string]string) Set { return Set{common: labels} }

// Lookup returns the value of a label, and whether it is set.
func (s Set) Lookup(key string) (string, bool) {
	if value, ok := s.common[key]; ok || s.own == nil {
		return value, ok
	}
	if i := slices.Index(ownKeys[:], key); i >= 0 {
		return s.own[i], s.own[i] != ""
	}
	return "", false
}

// Get returns the value of a label, or "".
func (s Set) Get(key string) string {
	value, _ := s.Lookup(key)
	return value
}

// maxShared is the maximum number of maps in a Table. When it is reached, the table is cleared, so that unused maps
// do not accumulate.
const maxShared = 1024

// Table finds the maps that sets can share. The zero value is ready to use.
type Table struct {
	mu     sync.Mutex
	seed   maphash.Seed                 // guarded by mu
	byHash map[uint64]map[string]string // guarded by mu
}

// Share returns a set with these labels. It takes ownership of the map.
func (t *Table) Share(labels map[string]string) Set {
	if !slices.ContainsFunc(ownKeys[:], func(key string) bool { return labels[key] != "" }) {
		return Of(labels)
	}
	own := new([len(ownKeys)]string)
	for i, key := range ownKeys {
		if labels[key] != "" {
			own[i] = labels[key]
			delete(labels, key)
		}
	}
	return Set{common: t.intern(labels), own: own}
}

// intern returns a known map that equals labels, or remembers and returns labels.
func (t *Table) intern(labels map[string]string) map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byHash == nil || len(t.byHash) >= maxShared {
		t.seed, t.byHash = maphash.MakeSeed(), map[uint64]map[string]string{}
	}
	var hash uint64
	for key, value := range labels {
		hash += maphash.Comparable(t.seed, [2]string{key, value})
	}
	if known := t.byHash[hash]; known != nil && maps.Equal(known, labels) {
		return known
	}
	t.byHash[hash] = labels
	return labels
}
