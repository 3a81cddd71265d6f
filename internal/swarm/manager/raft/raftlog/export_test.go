package raftlog

// KeepInMemory sets how many bytes of the newest entries stay in memory.
func (l *Log) KeepInMemory(bytes int) { l.recent.limit = bytes }

// BlocksWrites reports whether a call of Save would have to wait now.
func (l *Log) BlocksWrites() bool {
	if !l.mu.TryLock() {
		return true
	}
	l.mu.Unlock()
	return false
}
