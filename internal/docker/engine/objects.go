package engine

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// versioned holds a list that is always replaced as a whole. The response to an earlier request
// never overwrites that to a later one.
type versioned[T any] struct {
	mu  sync.Mutex
	seq uint64 // of the request that returned the value; guarded by mu
	// sum is that of the answer's bytes, 0 when it is not known; guarded by mu.
	sum uint64
	v   atomic.Pointer[T]
	// changed is called after each replacement, in order.
	changed func()
}

func (l *versioned[T]) put(seq uint64, value T) { l.putSummed(seq, 0, value) }

// putSummed is like put, and stores the hash of the response.
func (l *versioned[T]) putSummed(seq, sum uint64, value T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < l.seq {
		return
	}
	l.seq, l.sum = seq, sum
	l.v.Store(&value)
	l.changed()
}

// isCurrent reports whether the response to request seq, with this hash, equals the stored one, so
// that it need not be decoded.
func (l *versioned[T]) isCurrent(seq, sum uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if sum == 0 || sum != l.sum || seq < l.seq {
		return false
	}
	l.seq = seq
	return true
}

func (l *versioned[T]) get() T {
	if p := l.v.Load(); p != nil {
		return *p
	}
	var zero T
	return zero
}

// containerTable holds the containers. Responses of the engine may arrive out of order. Each has
// the sequence number of its request, and only responses to later requests replace earlier ones.
// If the engine's state changes between two such requests, an event triggers a third one.
type containerTable struct {
	// order serializes changes and the calls of changed.
	order   sync.Mutex
	changed func(put, gone []*Container)

	mu   sync.RWMutex
	byID map[string]*Container // guarded by mu
	// full is the sequence number of the last request for all containers. Containers missing
	// from its response are gone, and responses to earlier requests do not restore them; guarded
	// by mu.
	full uint64
	// gone contains the containers that have disappeared since, with the sequence number of the
	// request that found them missing; guarded by mu.
	gone map[string]uint64
	// sum is that of the last answer about all containers, 0 when something has
	// changed since, or when an equal answer would have more to tell; guarded
	// by mu.
	sum uint64
}

func newContainerTable(changed func(put, gone []*Container)) *containerTable {
	return &containerTable{changed: changed, byID: map[string]*Container{}, gone: map[string]uint64{}}
}

func (t *containerTable) get(id string) *Container {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

// all returns all containers in no particular order.
func (t *containerTable) all() []*Container {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byID))
}

// applied returns the sequence number of the last request whose response about id was applied.
func (t *containerTable) applied(id string) uint64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.appliedLocked(id)
}

// readSince reports whether a response to a later request than seq has told about id.
func (t *containerTable) readSince(id string, seq uint64) bool {
	t.order.Lock() // so that observers know of the response, too
	defer t.order.Unlock()
	t.mu.RLock()
	defer t.mu.RUnlock()
	// For 0, any response must have listed the container; see markedAt.
	return t.appliedLocked(id) > seq || seq > 0 && t.full > seq
}

func (t *containerTable) appliedLocked(id string) uint64 {
	if c := t.byID[id]; c != nil {
		return c.seq
	}
	return t.gone[id]
}

// put applies the response to a request for individual containers.
func (t *containerTable) put(seq uint64, fresh []*Container, gone []string) {
	t.order.Lock()
	defer t.order.Unlock()
	t.mu.Lock()
	unlock := sync.OnceFunc(t.mu.Unlock)
	defer unlock()
	put, left := t.putLocked(fresh), t.dropLocked(seq, gone)
	unlock()
	t.notify(put, left)
}

// replace applies the response to a request for all containers. listed contains the IDs of all
// existing containers, and fresh those that were read again; all others are gone. sum is the
// hash of the response, or 0 if it is unknown.
func (t *containerTable) replace(seq, sum uint64, listed map[string]bool, fresh []*Container) {
	t.order.Lock()
	defer t.order.Unlock()
	t.mu.Lock()
	unlock := sync.OnceFunc(t.mu.Unlock)
	defer unlock()
	put := t.putLocked(fresh)
	var absent []string
	for id := range t.byID {
		if !listed[id] {
			absent = append(absent, id)
		}
	}
	left := t.dropLocked(seq, absent)
	t.fullReadLocked(seq)
	if t.matches(seq, listed) {
		t.sum = sum
	}
	unlock()
	t.notify(put, left)
}

// isCurrent reports whether the response to request seq for all containers, with this hash, equals
// the table, so that it need not be decoded.
func (t *containerTable) isCurrent(seq, sum uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if sum == 0 || sum != t.sum || seq < t.full {
		return false
	}
	t.fullReadLocked(seq)
	return true
}

func (t *containerTable) fullReadLocked(seq uint64) {
	t.full = max(t.full, seq)
	maps.DeleteFunc(t.gone, func(_ string, at uint64) bool { return at <= t.full })
}

// matches reports whether the table now equals the response to request seq: it contains no results
// of later requests, and all containers were inspected. The caller holds mu.
func (t *containerTable) matches(seq uint64, listed map[string]bool) bool {
	if seq < t.full || len(listed) != len(t.byID) {
		return false
	}
	for id, c := range t.byID {
		if !listed[id] || c.seq > seq || c.listedOnly {
			return false
		}
	}
	return true
}

// clear removes everything and invalidates the responses to all requests before seq, because the
// engine was removed or replaced by another one.
func (t *containerTable) clear(seq uint64) {
	t.order.Lock()
	defer t.order.Unlock()
	t.mu.Lock()
	left := slices.Collect(maps.Values(t.byID))
	t.byID, t.gone, t.full, t.sum = map[string]*Container{}, map[string]uint64{}, seq, 0
	t.mu.Unlock()
	t.notify(nil, left)
}

func (t *containerTable) putLocked(fresh []*Container) (put []*Container) {
	for _, c := range fresh {
		if _, here := t.byID[c.ID]; c.seq < t.appliedLocked(c.ID) || !here && c.seq < t.full {
			continue
		}
		t.byID[c.ID] = c
		t.sum = 0
		delete(t.gone, c.ID)
		put = append(put, c)
	}
	return put
}

func (t *containerTable) dropLocked(seq uint64, ids []string) (left []*Container) {
	for _, id := range ids {
		if seq < t.appliedLocked(id) {
			continue
		}
		if c := t.byID[id]; c != nil {
			left = append(left, c)
			delete(t.byID, id)
			t.sum = 0
		}
		t.gone[id] = seq
	}
	return left
}

func (t *containerTable) notify(put, gone []*Container) {
	if len(put)+len(gone) > 0 {
		t.changed(put, gone)
	}
}

// ImageSet contains the images of one engine. It is immutable.
type ImageSet struct {
	All  []*Image
	byID map[string]*Image
	// byRef maps tags and digests, as written by the engine.
	byRef map[string]*Image
}

// NewImageSet returns a set of images. It takes ownership of the slice.
func NewImageSet(images []*Image) ImageSet {
	s := ImageSet{All: images, byID: make(map[string]*Image, len(images)), byRef: make(map[string]*Image, len(images))}
	for _, i := range images {
		s.byID[i.ID] = i
		for _, refs := range [][]string{i.RepoTags, i.RepoDigests} {
			for _, r := range refs {
				if !strings.HasPrefix(r, "<none>") {
					s.byRef[r] = i
				}
			}
		}
	}
	return s
}

// ByID returns the image with exactly this ID ("sha256:…"), or nil.
func (s ImageSet) ByID(id string) *Image { return s.byID[id] }

// ByRef returns the image with exactly this tag or digest as listed by the engine
// ("busybox:latest"), or nil.
func (s ImageSet) ByRef(ref string) *Image { return s.byRef[ref] }

func sortedKeys[V any](m map[string]V) []string {
	if len(m) == 0 {
		return nil
	}
	return slices.Sorted(maps.Keys(m))
}
