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
var ownKeys = [...]string{"com.docker.swarm.node.id", "com.docker.swarm.task.id", "com.docker.swarm.task.name"}

// Set is an immutable set of labels. The zero value is empty.
type Set struct {
	common map[string]string
	own    *[len(ownKeys)]string // the values of ownKeys; nil if common has all labels
}

// Of returns a set with these labels. It does not copy them.
func Of(labels map[string]string) Set { return Set{common: labels} }

// Lookup returns the value of a label, and whether it is set.
func (s Set) Lookup(key string) (string, bool) {
	if value, ok := s.common[key]; ok || s.own == nil {
		return value, ok
	}
	if i := slices.Index(ownKeys[:], key); i >= 0 {
		return s.own[i], true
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
	for _, key := range ownKeys {
		if _, ok := labels[key]; !ok {
			return Of(labels)
		}
	}
	own := new([len(ownKeys)]string)
	for i, key := range ownKeys {
		own[i] = labels[key]
		delete(labels, key)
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
