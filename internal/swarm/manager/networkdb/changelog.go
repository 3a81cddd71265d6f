package networkdb

import (
	"slices"
	"sort"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// minLog is the least number of changes that a changeLog keeps.
const minLog = 256

// entry is the state of a member, service or host since a version. It is immutable and shared by
// all streams.
type entry struct {
	version uint64
	id      string
	item    proto.Message // *skepv1.Member, Balanced or Host
	deleted bool          // item is then the last state
	// The encoded skepv1.NetworkUpdate with only this entry.
	wire []byte
}

func newEntry(version uint64, id string, item proto.Message, gone bool) *entry {
	u := &skepv1.NetworkUpdate{}
	switch item := item.(type) {
	case *skepv1.Member:
		u.Members = []*skepv1.Member{item}
	case *skepv1.Balanced:
		u.Services = []*skepv1.Balanced{item}
	case *skepv1.Host:
		u.Hosts = []*skepv1.Host{item}
	}
	if gone {
		u = &skepv1.NetworkUpdate{Gone: []string{id}}
	}
	wire, _ := proto.Marshal(u) // fails only for invalid UTF-8, which the store rejects
	return &entry{version, id, item, gone, wire}
}

// changeLog has all entries of a network, and the recent changes in their order.
type changeLog struct {
	// Version of the latest change.
	last uint64
	// Receivers with an older version need a complete update.
	oldest uint64
	// The newest entry of each item. Deleted ones remain while they are in the log.
	entries map[string]*entry
	live    int // number of entries that are not deleted
	// Cached result of allEntries; nil after a change.
	all []*entry
	// Oldest first. Entries that are not in the map have been replaced.
	log []*entry
}

// put records the new state of an item, or its deletion if item is nil. It reports whether anything
// has changed.
func (j *changeLog) put(version uint64, id string, item proto.Message) bool {
	old := j.entries[id]
	was := old != nil && !old.deleted
	var e *entry
	switch {
	case item == nil && !was, item != nil && was && proto.Equal(old.item, item):
		return false
	case item == nil:
		e = newEntry(version, id, old.item, true)
		j.live--
	default:
		e = newEntry(version, id, item, false)
		if !was {
			j.live++
		}
	}
	j.entries[id], j.all = e, nil
	j.log = append(j.log, e)
	j.last = version
	if len(j.log) > 2*j.live+minLog {
		j.truncate(len(j.log) / 2)
	}
	return true
}

// truncate drops the n oldest changes.
func (j *changeLog) truncate(n int) {
	for _, e := range j.log[:n] {
		if e.deleted && j.entries[e.id] == e {
			delete(j.entries, e.id)
		}
	}
	j.oldest = j.log[n-1].version
	j.log = slices.Clone(j.log[n:])
}

// reset makes every receiver get a complete update.
func (j *changeLog) reset(version uint64) {
	j.last = version
	if len(j.log) > 0 {
		j.truncate(len(j.log))
	}
	j.oldest = version
}

// after returns the items that have changed since a version, each once. If the log doesn't go back
// that far, it returns all items and true. The caller must not modify the slice.
func (j *changeLog) after(version uint64) (changed []*entry, complete bool) {
	if version < j.oldest {
		return j.allEntries(), true
	}
	from := sort.Search(len(j.log), func(i int) bool { return j.log[i].version > version })
	for _, e := range j.log[from:] {
		if j.entries[e.id] == e {
			changed = append(changed, e)
		}
	}
	return changed, false
}

func (j *changeLog) allEntries() []*entry {
	if j.all == nil {
		j.all = make([]*entry, 0, j.live)
		for _, e := range j.entries {
			if !e.deleted {
				j.all = append(j.all, e)
			}
		}
	}
	return j.all
}
