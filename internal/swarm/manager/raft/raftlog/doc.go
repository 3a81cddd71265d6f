// Package raftlog stores a manager's raft log on disk: hard state, entries and the newest snapshot,
// all encrypted. Everything that Save (with sync) and SaveSnapshot have acknowledged survives a
// power cut, and lost or changed data on a failing disk is detected.
//
// It does not interpret entries, except for changes of the members. The raft node
// (internal/swarm/manager/raft) writes the log; `skep backup`, `restore` and `recover` use the offline
// functions on a manager that is stopped.
//
// # On disk
//
//	raft/lock                                     held while a Log is open
//	raft/progress                                 how far the log was written
//	raft/wal-v3-encrypted/SEQ-INDEX.wal           segments in the format of etcd's wal
//	raft/snap-v3-encrypted/TERM-INDEX.snap        the newest snapshot
//
// A log is always one snapshot (or none) and the entries after it. Its first segment, the base,
// starts with the index of that snapshot. A new snapshot is stored by writing a new base beside the
// old segments: renaming the base into place commits it, and everything older is garbage. The same
// operation handles a snapshot from the leader that replaces a diverged log, the rotation of the
// key, the restore of a backup and the forced new cluster. So apart from appending there is only
// one way to change the log, which is atomic, and old data can't return.
//
// Snapshots have their own format, because they are large: etcd's snap package needs several copies
// in memory and overwrites files in place.
//
// # Recovery after a power cut
//
// Each write to the log is synced before the next one starts, so only the last write can be torn.
// It was not acknowledged, so it is truncated. A damaged disk can look the same, but truncating
// there would lose acknowledged entries. Therefore the nonce of each entry includes the number of
// its write: an intact later write after the bad position proves that the data there was complete
// once. See tail.go. A lost end leaves no such proof in the log, so a second file has it. See progress.go.
//
// # Keys
//
// Each node encrypts its log with a key of its own, which the raftkeys.KeyStore stores. RotateKey
// stores a second, pending key, writes the snapshot and a new base with it, and deletes the old
// key. Until then both can decrypt the log, and Open completes an interrupted rotation.
package raftlog
