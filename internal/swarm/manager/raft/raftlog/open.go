package raftlog

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

// Exists reports whether dir holds a log, or has held one whose segments are lost.
func Exists(dir string) bool {
	all, _ := segments(filepath.Join(dir, walDir))
	if len(all) > 0 {
		return true
	}
	was, _ := readProgress(dir)
	return was.Last > 0
}

// Create creates an empty log for a new member, and its key. If there is a log already, the error
// is ErrExist.
func Create(cfg Config, me *swarmv1.RaftMember) (*Log, error) {
	if err := create(cfg, me, nil); err != nil {
		return nil, err
	}
	l, _, err := Open(cfg)
	return l, err
}

// create creates a log with a snapshot, or an empty one if snapshot is nil.
func create(cfg Config, me *swarmv1.RaftMember, snapshot *raftpb.Snapshot) error {
	for _, dir := range []string{walDir, snapDir} {
		if err := os.MkdirAll(filepath.Join(cfg.Dir, dir), 0o700); err != nil {
			return fmt.Errorf("make the folder of the raft log: %w", err)
		}
	}
	lock, err := lockDir(cfg.Dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if Exists(cfg.Dir) {
		return fmt.Errorf("%s: %w", cfg.Dir, ErrExist)
	}
	if err := errors.Join(durable.SyncDir(filepath.Dir(cfg.Dir)), durable.SyncDir(cfg.Dir)); err != nil {
		return fmt.Errorf("make the folder of the raft log: %w", err)
	}
	// An older key belonged to a log that no longer exists.
	keys := raftkeys.Keys{Current: newKey()}
	if err := cfg.Keys.SetKeys(keys); err != nil {
		return fmt.Errorf("store the key of the raft log: %w", err)
	}
	ring, err := keyringOf(keys)
	if err != nil {
		return err
	}
	member, err := proto.Marshal(me)
	if err != nil {
		return err
	}
	log := image{member: member, start: startOf(nil)}
	if snapshot != nil {
		log.start = startOf(snapshot.GetMetadata())
		log.hard = covering(nil, log.start)
		path := snapshotPath(filepath.Join(cfg.Dir, snapDir), log.start)
		if err := writeSnapshot(path, &ring[0], snapshot.GetMetadata(), writeAll(snapshot.GetData())); err != nil {
			return fmt.Errorf("write the snapshot: %w", err)
		}
	}
	if err := writeBase(filepath.Join(cfg.Dir, walDir), 0, ring, log); err != nil {
		return fmt.Errorf("create the raft log: %w", err)
	}
	return nil
}

func lockDir(dir string) (*fileutil.LockedFile, error) {
	lock, err := fileutil.TryLockFile(filepath.Join(dir, lockFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if errors.Is(err, fileutil.ErrLocked) {
		return nil, fmt.Errorf("%s: %w", dir, ErrInUse)
	} else if err != nil {
		return nil, fmt.Errorf("lock the raft log: %w", err)
	}
	return lock, nil
}

// startOf returns the record for a snapshot at the start of a base.
func startOf(meta *raftpb.SnapshotMetadata) *walpb.Snapshot {
	conf := raftpb.EnsureConfState(proto.CloneOf(meta.GetConfState()))
	return &walpb.Snapshot{Index: new(meta.GetIndex()), Term: new(meta.GetTerm()), ConfState: conf}
}

// Open opens an existing log and returns its content. It truncates a write that was torn by a power
// cut, and completes an interrupted key rotation.
func Open(cfg Config) (*Log, *State, error) { return openLog(cfg, false) }

// openLog is Open. With acceptLoss it also opens a log that has lost its end, which the next write makes final.
func openLog(cfg Config, acceptLoss bool) (*Log, *State, error) {
	l := &Log{dir: cfg.Dir, store: cfg.Keys, logger: cfg.Logger}
	if l.logger == nil {
		l.logger = slog.Default()
	}
	if !Exists(cfg.Dir) {
		return nil, nil, fmt.Errorf("%s holds no raft log: %w", cfg.Dir, os.ErrNotExist)
	}
	stored, err := cfg.Keys.Keys()
	if err != nil {
		return nil, nil, fmt.Errorf("read the key of the raft log: %w", err)
	}
	if l.keys, err = keyringOf(stored); err != nil {
		return nil, nil, err
	}
	if l.lock, err = lockDir(cfg.Dir); err != nil {
		return nil, nil, err
	}
	state, err := l.open(acceptLoss)
	rotate := len(stored.Pending) > 0 || stored.NeedsRotation
	if err == nil && rotate && l.loss == nil {
		err = l.RotateKey()
	}
	if err != nil {
		l.Close()
		return nil, nil, err
	}
	return l, state, nil
}

func (l *Log) open(acceptLoss bool) (*State, error) {
	found, err := read(l.dir, l.keys)
	if err != nil {
		return nil, err
	}
	if found.loss != nil {
		if !acceptLoss {
			return nil, found.loss
		}
		l.loss, found.hard = found.loss, found.was.restoreVote(covering(found.hard, found.start))
	}
	l.progress, err = os.OpenFile(filepath.Join(l.dir, progressFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the raft log: %w", err)
	}
	last := found.segments[len(found.segments)-1]
	if found.torn {
		l.logger.Info("raft log: cut off a write that was interrupted", "segment", last.path, "offset", found.end)
		if err := cutOff(last.path, found.end); err != nil {
			return nil, fmt.Errorf("cut off a torn write: %w", err)
		}
	}
	l.log, l.seq, l.write = found.image, found.segments[0].seq, found.write
	l.recent.added(l.log.entries, len(l.log.entries), 0)
	l.removeObsolete()
	if err := l.append(); err != nil {
		return nil, fmt.Errorf("open the raft log: %w", err)
	}
	state := &State{Member: found.me, HardState: proto.CloneOf(found.hard), Snapshot: found.snapshot}
	state.Entries = append(state.Entries, found.entries...)
	return state, nil
}

// cutOff overwrites the rest of a segment with zeros.
func cutOff(path string, end int64) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = file.Seek(end, io.SeekStart)
	if err == nil {
		err = fileutil.ZeroToEnd(file)
	}
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// append opens etcd's wal for writing after the last record.
func (l *Log) append() error {
	return guard(func() error {
		w, err := wal.Open(zapLogger(l.logger), filepath.Join(l.dir, walDir), l.log.start)
		if err != nil {
			return err
		}
		l.wal = w
		if _, _, _, err := w.ReadAll(); err != nil {
			return err
		}
		if len(l.log.entries) > 0 {
			return nil
		}
		// Without an entry, wal doesn't know the index for the name of its next segment, and would
		// not find that segment again.
		return w.SaveSnapshot(l.log.start)
	})
}

// removeObsolete removes files that are no longer part of the log. Failures are harmless and retried later.
func (l *Log) removeObsolete() {
	keep := snapshotPath(filepath.Join(l.dir, snapDir), l.log.start)
	for _, dir := range []string{walDir, snapDir} {
		files, err := os.ReadDir(filepath.Join(l.dir, dir))
		if err != nil {
			l.logger.Warn("raft log: cannot look for old files", "error", err)
		}
		for _, file := range files {
			path := filepath.Join(l.dir, dir, file.Name())
			var seq, index uint64
			fmt.Sscanf(file.Name(), "%016x-%016x.wal", &seq, &index)
			switch {
			case strings.HasSuffix(path, ".tmp"):
			case strings.HasSuffix(path, ".wal") && seq < l.seq:
			case strings.HasSuffix(path, ".snap") && path != keep:
			default:
				continue
			}
			if err := os.Remove(path); err != nil {
				l.logger.Warn("raft log: cannot remove an old file", "error", err)
			}
		}
	}
}
