package raftlog_test

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/testing/protocmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) {
	// Small segments, so that tests have many. It can't be changed while a log is open.
	wal.SegmentSizeBytes = 4 << 10
	// Etcd's wal leaks this goroutine if it can't open its folder.
	leaktest.Main(m, goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/storage/wal.(*filePipeline).run"))
}

// keys is a KeyStore in memory. before, if set, is called before each update and may fail it.
type keys struct {
	mu     sync.Mutex
	keys   raftkeys.Keys
	before func() error
}

func (k *keys) Keys() (raftkeys.Keys, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys, nil
}

func (k *keys) SetKeys(keys raftkeys.Keys) error {
	if k.before != nil {
		if err := k.before(); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys = keys
	return nil
}

var me = &swarmv1.RaftMember{RaftId: 7, NodeId: "node7", Addr: "10.0.0.7:2377"}

func config(t testing.TB) raftlog.Config {
	return raftlog.Config{Dir: t.TempDir(), Keys: &keys{}, Logger: slog.New(slog.DiscardHandler)}
}

func create(t testing.TB, cfg raftlog.Config) *raftlog.Log {
	t.Helper()
	l, err := raftlog.Create(cfg, me)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func open(t testing.TB, cfg raftlog.Config) (*raftlog.Log, *raftlog.State) {
	t.Helper()
	l, state, err := raftlog.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l, state
}

func closeLog(t testing.TB, l *raftlog.Log) {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func hard(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

func entries(term, from, to uint64) []*raftpb.Entry {
	var all []*raftpb.Entry
	for i := from; i <= to; i++ {
		all = append(all, &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: &term, Index: new(i), Data: fmt.Appendf(nil, "entry %d of term %d", i, term)})
	}
	return all
}

func snapshot(term, index uint64, data string) *raftpb.Snapshot {
	return &raftpb.Snapshot{Data: []byte(data), Metadata: &raftpb.SnapshotMetadata{Term: &term, Index: &index, ConfState: raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{7}})}}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal(t testing.TB, got, want any) {
	t.Helper()
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Fatalf("(-want +got)\n%s", diff)
	}
}

func files(t *testing.T, cfg raftlog.Config, pattern string) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(cfg.Dir, pattern))
	must(t, err)
	if len(all) == 0 {
		t.Fatalf("no file matches %s", pattern)
	}
	return all
}

func TestOpen_returnsWhatWasSaved(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 3), true))
	must(t, l.Save(hard(1, 7, 2), nil, false))
	must(t, l.Save(nil, entries(1, 4, 4), true))
	closeLog(t, l)
	_, state := open(t, cfg)
	equal(t, state, &raftlog.State{Member: me, HardState: hard(1, 7, 2), Entries: entries(1, 1, 4)})
}

func TestSave_writesBufferedEntriesWithTheNextSync(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 3), false))
	must(t, l.Save(hard(2, 8, 0), entries(2, 2, 2), false))
	state, err := raftlog.Read(cfg)
	must(t, err)
	equal(t, len(state.Entries), 0)
	must(t, l.Save(nil, nil, true))
	state, err = raftlog.Read(cfg)
	must(t, err)
	equal(t, state, &raftlog.State{Member: me, HardState: hard(2, 8, 0), Entries: append(entries(1, 1, 1), entries(2, 2, 2)...)})
	// A new base includes the buffered entries.
	must(t, l.Save(hard(2, 8, 1), entries(2, 3, 3), false))
	must(t, l.SaveSnapshot(snapshot(1, 1, "the store")))
	state, err = raftlog.Read(cfg)
	must(t, err)
	equal(t, state.Entries, entries(2, 2, 3))
}

func TestOpen_dropsEntriesThatANewLeaderReplaced(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 9), true))
	must(t, l.Save(hard(2, 8, 0), entries(2, 4, 5), true))
	closeLog(t, l)
	_, state := open(t, cfg)
	equal(t, state.Entries, append(entries(1, 1, 3), entries(2, 4, 5)...))
}

func TestOpen_readsManySegments(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	for i := uint64(1); i <= 1000; i += 10 {
		must(t, l.Save(hard(1, 7, i-1), entries(1, i, i+9), true))
	}
	closeLog(t, l)
	l, state := open(t, cfg)
	equal(t, state.Entries, entries(1, 1, 1000))
	// Each segment has the hard state, not only the one in which it changed.
	for i := uint64(1001); i <= 1500; i += 10 {
		must(t, l.Save(nil, entries(1, i, i+9), true))
	}
	closeLog(t, l)
	_, state = open(t, cfg)
	equal(t, state.HardState, hard(1, 7, 990))
}

func TestOpen_needsALog(t *testing.T) {
	cfg := config(t)
	if raftlog.Exists(cfg.Dir) {
		t.Error("Exists = true for an empty directory")
	}
	if _, _, err := raftlog.Open(cfg); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
	l := create(t, cfg)
	if !raftlog.Exists(cfg.Dir) {
		t.Error("Exists = false after Create")
	}
	if _, _, err := raftlog.Open(cfg); !errors.Is(err, raftlog.ErrInUse) {
		t.Errorf("a second Open: got error %v, want ErrInUse", err)
	}
	closeLog(t, l)
	if _, err := raftlog.Create(cfg, me); !errors.Is(err, raftlog.ErrExist) {
		t.Errorf("a second Create: got error %v, want ErrExist", err)
	}
}

func TestSave_refusesEntriesThatDoNotFollow(t *testing.T) {
	l := create(t, config(t))
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 3), true))
	if err := l.Save(nil, entries(1, 5, 5), true); err == nil {
		t.Error("Save accepted entry 5 after entry 3")
	}
	if err := l.Save(hard(1, 7, 4), nil, true); err == nil {
		t.Error("Save accepted a commit index beyond the last entry")
	}
	must(t, l.Save(nil, entries(1, 4, 4), true))
}

func TestSaveSnapshot_dropsCoveredEntries(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	for round := uint64(0); round < 5; round++ {
		at := round * 500
		for i := at + 1; i <= at+500; i += 50 {
			must(t, l.Save(hard(1, 7, i-1), entries(1, i, i+49), true))
		}
		must(t, l.SaveSnapshot(snapshot(1, at+400, fmt.Sprint("store at ", at+400))))
	}
	must(t, l.SaveSnapshot(snapshot(1, 10, "an old one"))) // ignored
	must(t, l.Save(nil, entries(1, 2501, 2502), true))
	closeLog(t, l)
	_, state := open(t, cfg)
	equal(t, state, &raftlog.State{
		Member: me, HardState: hard(1, 7, 2450), Snapshot: snapshot(1, 2400, "store at 2400"), Entries: entries(1, 2401, 2502),
	})
	var files []string
	for _, dir := range []string{"wal-v3-encrypted", "snap-v3-encrypted"} {
		list, err := os.ReadDir(cfg.Dir + "/" + dir)
		must(t, err)
		for _, file := range list {
			files = append(files, file.Name())
		}
	}
	// The base, a later segment, the one that etcd's wal has preallocated, and one snapshot.
	if len(files) > 5 {
		t.Errorf("old files remain: %v", files)
	}
}

func TestSaveSnapshot_fromTheLeaderReplacesADivergedLog(t *testing.T) {
	for name, s := range map[string]*raftpb.Snapshot{
		"beyond the end":   snapshot(3, 100, "of the leader"),
		"with other terms": snapshot(3, 5, "of the leader"),
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config(t)
			l := create(t, cfg)
			must(t, l.Save(hard(2, 7, 1), entries(2, 1, 20), true))
			must(t, l.SaveSnapshot(s))
			closeLog(t, l)
			l, state := open(t, cfg)
			index := s.GetMetadata().GetIndex()
			equal(t, state, &raftlog.State{Member: me, HardState: hard(3, 0, index), Snapshot: s})
			must(t, l.Save(hard(3, 0, index+1), entries(3, index+1, index+2), true))
			closeLog(t, l)
			_, state = open(t, cfg)
			equal(t, state.Entries, entries(3, index+1, index+2))
		})
	}
}

func TestWriteSnapshot_passesOnTheWritersError(t *testing.T) {
	l := create(t, config(t))
	must(t, l.Save(hard(1, 7, 3), entries(1, 1, 3), true))
	mine := errors.New("mine")
	if err := l.WriteSnapshot(snapshot(1, 2, "").Metadata, func(io.Writer) error { return mine }); !errors.Is(err, mine) {
		t.Errorf("got %v", err)
	}
	must(t, l.Save(nil, entries(1, 4, 4), true))
}

func TestSaveSnapshot_takesLargeOnes(t *testing.T) {
	for _, size := range []int{0, 1, 1<<20 - 1, 1 << 20, 1<<20 + 1, 5<<20 + 12345} {
		cfg := config(t)
		l := create(t, cfg)
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(i * i >> 7)
		}
		s := snapshot(1, 3, string(data))
		must(t, l.SaveSnapshot(s))
		closeLog(t, l)
		_, state := open(t, cfg)
		if string(state.Snapshot.GetData()) != string(data) {
			t.Errorf("a snapshot of %d bytes was read back with other data", size)
		}
	}
}

func TestLog_acceptsWritesDuringSnapshotsAndKeyRotation(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 1), true))
	var others sync.WaitGroup
	written := make(chan uint64, 1)
	others.Go(func() {
		for at := range written {
			if err := l.SaveSnapshot(snapshot(1, at, fmt.Sprint("store at ", at))); err != nil {
				t.Error(err)
			}
		}
	})
	others.Go(func() {
		for range 5 {
			if err := l.RotateKey(); err != nil {
				t.Error(err)
			}
		}
	})
	for i := uint64(2); i <= 200; i++ {
		must(t, l.Save(hard(1, 7, i-1), entries(1, i, i), true))
		select {
		case written <- i - 1:
		default:
		}
	}
	close(written)
	others.Wait()
	closeLog(t, l)
	_, state := open(t, cfg)
	at := state.Snapshot.GetMetadata().GetIndex()
	equal(t, string(state.Snapshot.GetData()), fmt.Sprint("store at ", at))
	equal(t, state.Entries, entries(1, at+1, 200))
}
