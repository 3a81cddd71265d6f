package lease

import (
	"encoding/json"
	"os"
	"slices"
	"sync"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// vouchLog counts for how long this node has renewed leases in place of the managers. The leader adds that to the lag of a
// standby. It is safe for concurrent use.
type vouchLog struct {
	file string

	mu sync.Mutex // guards the fields below
	// totals has the time since each copy, by its ID, and last has the latest renewal that totals includes.
	totals map[int64]time.Duration
	last   map[int64]time.Time
	// answered is when a manager has last answered this process. The leader has counted the time until then.
	answered time.Time
	isSaved  bool
}

func openVouchLog(file string) *vouchLog {
	v := &vouchLog{file: file, last: map[int64]time.Time{}, isSaved: true}
	data, _ := os.ReadFile(file) // most nodes have none
	if json.Unmarshal(data, &v.totals) != nil || v.totals == nil {
		v.totals = map[int64]time.Duration{}
	}
	return v
}

// add counts a renewal. Of a long pause before it, the home can have served for only one lease. After a restart of its
// skep, that may have been one of localvolume.LeaseTime.
func (v *vouchLog) add(copyID int64, length time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now()
	v.totals[copyID] += min(now.Sub(v.last[copyID]), now.Sub(v.answered), max(length, localvolume.LeaseTime))
	v.last[copyID] = now
	v.isSaved = false
}

// noteAnswer forgets the copies that later syncs have replaced.
func (v *vouchLog) noteAnswer(witnessed []*skepv1.Lease) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.answered = time.Now()
	for id := range v.totals {
		if !slices.ContainsFunc(witnessed, func(l *skepv1.Lease) bool { return l.GetCopyId() == id }) {
			delete(v.totals, id)
			delete(v.last, id)
			v.isSaved = false
		}
	}
}

func (v *vouchLog) of(copyID int64) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.totals[copyID]
}

// save writes the totals if they have changed. Only one goroutine may call it at a time. A failure must not end the vouching,
// so the next call just tries again.
func (v *vouchLog) save() {
	v.mu.Lock()
	wasSaved := v.isSaved
	data, _ := json.Marshal(v.totals) // it cannot fail
	v.isSaved = true
	v.mu.Unlock()
	if wasSaved || v.file == "" || durable.WriteFile(v.file, data, 0o600) == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.isSaved = false
}
