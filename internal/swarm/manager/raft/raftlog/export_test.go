package raftlog

import "math"

// KeepInMemory sets how many bytes of the newest entries stay in memory.
func (l *Log) KeepInMemory(bytes int) {
	l.recent.limit = bytes
	l.KeepAfter(math.MaxUint64)
}

// BlocksWrites reports whether a call of Save would have to wait now.
func (l *Log) BlocksWrites() bool {
	if !l.mu.TryLock() {
		return true
	}
	l.mu.Unlock()
	return false
}

// FirstInMemory returns the index of the oldest entry that has its data in memory.
func (l *Log) FirstInMemory() uint64 { return l.log.entries[l.recent.first].GetIndex() }
