package raftlog

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

const (
	walDir       = "wal-v3-encrypted"
	snapDir      = "snap-v3-encrypted"
	lockFile     = "lock"
	progressFile = "progress"
)

// maxBuffer is the most bytes that a log keeps for its next write.
const maxBuffer = 1 << 20

// Config locates a log and its keys.
type Config struct {
	// Dir is the folder raft/ of the state directory. It is created if missing.
	Dir    string
	Keys   raftkeys.KeyStore
	Logger *slog.Logger // nil means slog.Default
}

// State is the content of a log when it was opened.
type State struct {
	Member    *swarmv1.RaftMember // the member that owns the log, as passed to Create
	HardState *raftpb.HardState   // never nil
	Snapshot  *raftpb.Snapshot    // nil if there is none
	Entries   []*raftpb.Entry     // all after the snapshot, committed or not
}

// Log is the raft log of one manager on disk. Its methods may be called concurrently.
//
// After any disk error, every call returns ErrFailed: what is on disk is then unknown, even if the
// disk seems to work again. The manager must stop; opening the log again finds out what was
// written.
type Log struct {
	dir    string
	store  raftkeys.KeyStore
	logger *slog.Logger
	lock   *fileutil.LockedFile
	loss   error // what the log lacked when it was opened for a recovery; may be nil

	keepAfter atomic.Uint64 // see KeepAfter

	// snapshots serializes the writing of snapshots. It must be locked before mu.
	snapshots sync.Mutex

	// mu serializes writes and is held while they are synced: each must be durable before the next
	// one starts. It guards the fields below.
	mu       sync.Mutex
	keys     keyring
	wal      *wal.WAL
	progress *os.File // see the type progress
	log      image    // the current content; the entries are shared with raft's storage
	recent   recent   // tracks which entries have their data in memory
	seq      uint64   // sequence number of the base
	write    uint64   // number of the last write with entries
	failure  error
	buffer   []byte // for the encrypted entries of a write

	// Saved without sync: in log, but not on disk.
	waiting []*raftpb.Entry
	stale   bool // the hard state on disk is outdated
}

// Save appends entries and the hard state, which may be nil or empty if it has not changed. With
// sync, everything saved so far is durable when it returns. Without, it is buffered until the next
// call with sync, so that many calls cost one write.
//
// The entries must not be modified afterwards.
func (l *Log) Save(hard *raftpb.HardState, entries []*raftpb.Entry, sync bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure != nil {
		return l.failure
	}
	all, err := appendEntries(l.log.entries, l.log.start.GetIndex(), entries)
	if err != nil {
		return fmt.Errorf("write to the raft log: %w", err)
	}
	if last := l.log.start.GetIndex() + uint64(len(all)); hard.GetCommit() > last {
		return fmt.Errorf("write to the raft log: entry %d cannot be committed, the last one is %d", hard.GetCommit(), last)
	}
	l.log.entries = all
	l.recent.added(all, len(entries), l.keepAfter.Load())
	l.waiting = append(l.waiting, entries...)
	if !raft.IsEmptyHardState(hard) {
		l.log.hard = proto.CloneOf(hard)
		l.stale = true
	}
	if !sync {
		return nil
	}
	return l.flush()
}

// flush writes the buffered changes. The caller must hold mu.
func (l *Log) flush() error {
	if len(l.waiting) == 0 && !l.stale {
		return nil
	}
	if len(l.waiting) > 0 {
		l.write++ // writes without entries have no nonce that could carry the number
	}
	sealed, buffer := make([]*raftpb.Entry, len(l.waiting)), l.buffer[:0]
	for i, entry := range l.waiting {
		begin := len(buffer)
		buffer = l.keys.seal(buffer, entry.GetData(), mark{write: l.write, first: i == 0})
		sealed[i] = withData(entry, buffer[begin:])
	}
	if cap(buffer) <= maxBuffer {
		l.buffer = buffer
	}
	err := guard(func() error {
		// Each write includes the hard state, so that each segment has one.
		if err := l.wal.Save(l.log.hard, sealed); err != nil {
			return err
		}
		if len(sealed) > 0 {
			return nil // Save has synced
		}
		return l.wal.Sync()
	})
	if err != nil {
		return l.fail(err)
	}
	l.waiting, l.stale = nil, false
	return l.saveProgress()
}

// fail makes an error permanent. The caller must hold mu.
func (l *Log) fail(err error) error {
	if l.failure == nil {
		l.failure = fmt.Errorf("%w (%s: %w)", ErrFailed, l.dir, err)
	}
	return l.failure
}

// KeepAfter lets the log drop the entries up to index from memory. The next snapshot should not be older, because
// WriteSnapshot would then read the whole log from the disk, and block Save meanwhile.
func (l *Log) KeepAfter(index uint64) { l.keepAfter.Store(index) }

// SaveSnapshot stores a snapshot, made by this member or received from the leader, and removes
// everything from the disk that it covers. A snapshot that is older than the current one is
// ignored. Save may be called concurrently.
func (l *Log) SaveSnapshot(s *raftpb.Snapshot) error {
	return l.WriteSnapshot(s.GetMetadata(), writeAll(s.GetData()))
}

// WriteSnapshot is like SaveSnapshot, for data that is not in memory as a whole: write writes it.
// An error of write itself is returned unchanged and has no effect.
func (l *Log) WriteSnapshot(meta *raftpb.SnapshotMetadata, write func(io.Writer) error) error {
	l.snapshots.Lock()
	defer l.snapshots.Unlock()
	start := startOf(meta)
	l.mu.Lock()
	failure, known, key := l.failure, l.log.start.GetIndex(), &l.keys[0]
	l.mu.Unlock()
	if failure != nil || start.GetIndex() <= known {
		return failure
	}
	var own error
	err := writeSnapshot(snapshotPath(filepath.Join(l.dir, snapDir), start), key, meta, func(w io.Writer) error {
		out := &errorKeeper{out: w}
		err := write(out)
		if err != nil && out.err == nil {
			own = err
		}
		return err
	})
	if own != nil {
		return own
	}
	var base *baseWriter
	if err == nil {
		base, err = beginBase(filepath.Join(l.dir, walDir), keyring{*key}, l.committedAfter(start))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		return l.fail(err)
	}
	defer base.close()
	return l.rebase(start, base.commit)
}

// committedAfter returns the part of the next base that can be written while Save goes on: committed
// entries never change. After a large snapshot they are tens of megabytes.
func (l *Log) committedAfter(start *walpb.Snapshot) image {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := image{member: l.log.member, start: start}
	after := entriesAfter(l.log, start)
	if commit := l.log.hard.GetCommit(); commit > start.GetIndex() && l.recent.has(l.log.entries, after) {
		next.entries = after[:min(uint64(len(after)), commit-start.GetIndex())]
	}
	return next
}

func writeAll(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

// errorKeeper records the disk's errors, to tell them apart from the caller's.
type errorKeeper struct {
	out io.Writer
	err error
}

func (k *errorKeeper) Write(p []byte) (int, error) {
	n, err := k.out.Write(p)
	k.err = errors.Join(k.err, err)
	return n, err
}

// rebase makes the log consist of the snapshot start, whose file must exist, and the entries after
// it. The caller must hold snapshots and mu.
func (l *Log) rebase(start *walpb.Snapshot, write func(seq uint64, log image) error) error {
	next := l.log
	next.start, next.hard = start, covering(l.log.hard, start)
	next.entries = entriesAfter(l.log, start)
	if !l.recent.has(l.log.entries, next.entries) {
		if err := l.flush(); err != nil {
			return err
		}
		found, err := readEntries(l.dir, l.keys)
		if err != nil {
			return l.fail(err)
		}
		next.entries = entriesAfter(found.image, start)
	}
	return l.replace(next, write)
}

// replace writes next as a new base, and continues after it. The caller must hold snapshots and mu.
func (l *Log) replace(next image, write func(seq uint64, log image) error) error {
	if l.failure != nil {
		return l.failure
	}
	all, err := segments(filepath.Join(l.dir, walDir))
	if err != nil {
		return l.fail(err)
	}
	seq := all[len(all)-1].seq + 1
	if err := write(seq, next); err != nil {
		return l.fail(err)
	}
	l.log, l.seq, l.write, l.waiting, l.stale = next, seq, 0, nil, false
	l.recent = recent{limit: l.recent.limit}
	l.recent.added(next.entries, len(next.entries), 0)
	if err := l.saveProgress(); err != nil {
		return err
	}
	if err := l.closeWAL(); err != nil {
		return l.fail(err)
	}
	l.removeObsolete()
	if err := l.append(); err != nil {
		return l.fail(err)
	}
	return nil
}

// writeBase writes a whole base. The caller must hold snapshots and mu.
func (l *Log) writeBase(seq uint64, log image) error {
	return writeBase(filepath.Join(l.dir, walDir), seq, l.keys, log)
}

// covering returns a hard state that is not behind a snapshot: everything in it is committed, and
// its term has started.
func covering(hard *raftpb.HardState, start *walpb.Snapshot) *raftpb.HardState {
	next := &raftpb.HardState{Term: new(hard.GetTerm()), Vote: new(hard.GetVote()), Commit: new(max(hard.GetCommit(), start.GetIndex()))}
	if start.GetTerm() > next.GetTerm() {
		next.Term, next.Vote = new(start.GetTerm()), new(uint64(0))
	}
	return next
}

// entriesAfter returns the entries that follow a snapshot. If the log does not contain the
// snapshot's last entry, it has diverged, and none of its entries are valid.
func entriesAfter(log image, start *walpb.Snapshot) []*raftpb.Entry {
	first := log.start.GetIndex()
	switch at := start.GetIndex(); {
	case at == first:
		return log.entries
	case at > first+uint64(len(log.entries)) || log.entries[at-first-1].GetTerm() != start.GetTerm():
		return nil
	default:
		// A copy, so that the dropped entries can be freed.
		return append([]*raftpb.Entry(nil), log.entries[at-first:]...)
	}
}

// RotateKey encrypts the whole log with a new key. When it returns, the old key decrypts nothing
// and is deleted. Save may be called concurrently.
func (l *Log) RotateKey() error {
	l.snapshots.Lock()
	defer l.snapshots.Unlock()
	for {
		stored, err := l.store.Keys()
		if err != nil {
			return fmt.Errorf("read the key of the raft log: %w", err)
		}
		// A pending key is from an interrupted rotation, and may be in use already.
		if len(stored.Pending) == 0 {
			stored.Pending, stored.NeedsRotation = newKey(), false
			if err := l.store.SetKeys(stored); err != nil {
				return fmt.Errorf("store the new key of the raft log: %w", err)
			}
		}
		if err := l.rewrite(stored); err != nil {
			return err
		}
		// The unlock key may have changed again meanwhile.
		if stored, err = l.store.Keys(); err != nil {
			return fmt.Errorf("read the key of the raft log: %w", err)
		}
		stored.Current, stored.Pending = stored.Pending, nil
		if err := l.store.SetKeys(stored); err != nil {
			return fmt.Errorf("delete the old key of the raft log: %w", err)
		}
		if !stored.NeedsRotation {
			return nil
		}
	}
}

// rewrite encrypts the snapshot and the entries with the pending key. The caller must hold
// snapshots.
func (l *Log) rewrite(keys raftkeys.Keys) error {
	ring, err := keyringOf(keys)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.keys = ring
	start, failure := l.log.start, l.failure
	l.mu.Unlock()
	if failure != nil {
		return failure
	}
	if start.GetIndex() > 0 {
		err = l.rewriteSnapshot(snapshotPath(filepath.Join(l.dir, snapDir), start), ring)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		return l.fail(err)
	}
	if err := l.rebase(start, l.writeBase); err != nil {
		return err
	}
	l.keys = ring[:1]
	return nil
}

func (l *Log) rewriteSnapshot(path string, keys keyring) error {
	old, err := openSnapshot(path, keys)
	if err != nil {
		return err
	}
	defer old.Close()
	return writeSnapshot(path, &keys[0], old.Meta, func(w io.Writer) error {
		_, err := io.Copy(w, old)
		return err
	})
}

// Close waits for writes in progress and closes the log. All later calls fail.
func (l *Log) Close() error {
	l.snapshots.Lock()
	defer l.snapshots.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	if l.wal != nil && l.failure == nil {
		err = l.flush()
	}
	err = errors.Join(err, l.closeWAL())
	if l.progress != nil {
		if l.failure == nil {
			err = errors.Join(err, l.progress.Sync())
		}
		err = errors.Join(err, l.progress.Close())
		l.progress = nil
	}
	if l.failure == nil {
		l.failure = errors.New("the raft log is closed")
	}
	if l.lock != nil {
		err = errors.Join(err, l.lock.Close())
		l.lock = nil
	}
	return err
}

func (l *Log) closeWAL() error {
	w := l.wal
	if w == nil {
		return nil
	}
	l.wal = nil
	if l.failure != nil {
		w.SetUnsafeNoFsync() // the sync would fail again
	}
	err := guard(w.Close)
	if err != nil {
		// It failed before closing its files, and has discarded the data that it could not write.
		w.SetUnsafeNoFsync()
		guard(w.Close)
	}
	return err
}
