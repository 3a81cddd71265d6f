package raftlog

import (
	"cmp"

	"go.etcd.io/raft/v3/raftpb"
)

// maxRecent is how many bytes of the newest entries stay in memory, for the base that the next
// snapshot starts.
const maxRecent = 2 << 20

// recent tracks which entries of a log have their data in memory. Older data is only on disk.
type recent struct {
	first int // index of the first one in the slice
	size  int // of their data, in bytes
	last  int // length of the slice at the last call of added
	limit int // limit in bytes; 0 means maxRecent
}

// added accounts for the last n of all entries, which may have replaced others. It drops the data of
// the oldest ones beyond the limit, up to the index keepAfter.
func (r *recent) added(all []*raftpb.Entry, n int, keepAfter uint64) {
	next := len(all) - n
	if next < r.last {
		next = min(r.first, next)
		r.first, r.size = next, 0
	}
	r.last = len(all)
	for _, entry := range all[next:] {
		r.size += len(entry.GetData())
	}
	for r.size > cmp.Or(r.limit, maxRecent) && all[r.first].GetIndex() <= keepAfter {
		entry := all[r.first]
		r.size -= len(entry.GetData())
		all[r.first] = withData(entry, nil)
		r.first++
	}
}

// has reports whether the entries in last, a suffix of all, have their data.
func (r *recent) has(all, last []*raftpb.Entry) bool { return len(all)-len(last) >= r.first }
