// Package lastseen remembers when something has last happened, for each of several keys.
package lastseen

import (
	"maps"
	"sync"
	"time"
)

// Table has one time for each key. The zero value is empty. It is safe for concurrent use.
type Table struct {
	mu    sync.Mutex // guards times
	times map[string]time.Time
}

// Note sets the time of a key, unless the key has a later one.
func (t *Table) Note(key string, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.times == nil {
		t.times = map[string]time.Time{}
	}
	if at.After(t.times[key]) {
		t.times[key] = at
	}
}

// Last returns the time of a key. It returns floor if that is later, or if the key has no time.
func (t *Table) Last(key string, floor time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.times[key].After(floor) {
		return t.times[key]
	}
	return floor
}

// ForgetBefore removes the keys whose time is earlier than limit.
func (t *Table) ForgetBefore(limit time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.times, func(_ string, at time.Time) bool { return at.Before(limit) })
}
