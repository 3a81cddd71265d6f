package raftlog_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/lib/format"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

// newClosedLog returns a closed log with a snapshot, several writes and several segments.
func newClosedLog(t *testing.T) (raftlog.Config, *raftlog.State) {
	t.Helper()
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 5), true))
	must(t, l.SaveSnapshot(snapshot(1, 3, "the store")))
	// Etcd's wal starts a new segment with the write after the one that filled it.
	must(t, l.Save(hard(1, 7, 5), large(1, 6, 8), true))
	must(t, l.Save(hard(1, 7, 8), entries(1, 9, 9), true))
	must(t, l.Save(hard(1, 7, 9), large(1, 10, 12), true))
	for i := uint64(13); i < 22; i++ {
		must(t, l.Save(hard(1, 7, i-1), entries(1, i, i), true))
	}
	must(t, l.Save(hard(2, 0, 21), nil, true))
	closeLog(t, l)
	state, err := raftlog.Read(cfg)
	must(t, err)
	return cfg, state
}

// wantStateOrError fails if a log that was modified on disk is read without an error and with a
// different content.
func wantStateOrError(t *testing.T, cfg raftlog.Config, want *raftlog.State, what string, args ...any) {
	t.Helper()
	got, err := raftlog.Read(cfg)
	if errors.Is(err, raftlog.ErrDamaged) || errors.Is(err, format.ErrNewer) { // a flipped bit in a version may raise it
		return
	} else if err != nil {
		t.Errorf(what+": %v", append(args, err)...)
		return
	}
	wantHead, wantEntries := show(want)
	gotHead, gotEntries := show(got)
	if diff := cmp.Diff(append(wantEntries, wantHead), append(gotEntries, gotHead)); diff != "" {
		t.Errorf(what+": not noticed: (-want +got)\n%s", append(args, diff)...)
	}
}

func TestRead_noticesEveryFlippedBit(t *testing.T) {
	cfg, want := newClosedLog(t)
	for _, path := range append(files(t, cfg, "wal-v3-encrypted/*.wal"), files(t, cfg, "snap-v3-encrypted/*.snap")...) {
		data, err := os.ReadFile(path)
		must(t, err)
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		end := len(data)
		for end > 0 && data[end-1] == 0 {
			end--
		}
		// Test all bits in the first and last records, which hold lengths, types and the hard
		// state, and a sample of the others.
		for bit := 0; bit < end*8; bit += stride(3) {
			if bit > 200 && bit < end*8-300 && bit%131 != 0 {
				continue
			}
			at, flipped := int64(bit/8), data[bit/8]^1<<(bit%8)
			_, err := file.WriteAt([]byte{flipped}, at)
			must(t, err)
			wantStateOrError(t, cfg, want, "%s, bit %d of byte %d (%d used)", filepath.Base(path), bit%8, at, end)
			_, err = file.WriteAt(data[at:at+1], at)
			must(t, err)
		}
		must(t, file.Close())
	}
}

func TestRead_noticesASectorThatWasLostBeforeTheLastWrite(t *testing.T) {
	cfg, want := newClosedLog(t)
	wals := files(t, cfg, "wal-v3-encrypted/*.wal")
	path := wals[len(wals)-1]
	data, err := os.ReadFile(path)
	must(t, err)
	for at := 0; data[at] != 0 && at+1024 < len(data) && data[at+1024] != 0; at += 512 {
		lost := append([]byte(nil), data...)
		clear(lost[at : at+512])
		must(t, os.WriteFile(path, lost, 0o600))
		wantStateOrError(t, cfg, want, "sector at %d", at)
	}
}

func TestOpen_saysWhichFileIsMissing(t *testing.T) {
	for _, pattern := range []string{"wal-v3-encrypted/0000000000000001*.wal", "wal-v3-encrypted/0000000000000002*.wal", "snap-v3-encrypted/*.snap"} {
		cfg, _ := newClosedLog(t)
		must(t, os.Remove(files(t, cfg, pattern)[0]))
		if _, _, err := raftlog.Open(cfg); !errors.Is(err, raftlog.ErrDamaged) {
			t.Errorf("Open without the file %s: got error %v, want ErrDamaged", pattern, err)
		}
	}
}

func TestOpen_refusesAWrongKey(t *testing.T) {
	cfg, _ := newClosedLog(t)
	cfg.Keys = &keys{keys: raftkeys.Keys{Current: make([]byte, 32)}}
	if _, _, err := raftlog.Open(cfg); !errors.Is(err, raftlog.ErrWrongKey) {
		t.Errorf("got %v", err)
	}
	cfg.Keys = &keys{}
	if _, _, err := raftlog.Open(cfg); err == nil {
		t.Error("Open succeeded without a key")
	}
}

func TestOpen_refusesASnapshotOfANewerVersionAndChangesNothing(t *testing.T) {
	cfg, _ := newClosedLog(t)
	path := files(t, cfg, "snap-v3-encrypted/*.snap")[0]
	data, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, bytes.Replace(data, []byte("skep snapshot 1"), []byte("skep snapshot 2"), 1), 0o600))
	content := func() (all []string) {
		for _, path := range files(t, cfg, "*/*") {
			data, err := os.ReadFile(path)
			must(t, err)
			all = append(all, path, string(data))
		}
		return all
	}
	before := content()
	if _, _, err := raftlog.Open(cfg); !errors.Is(err, format.ErrNewer) || errors.Is(err, raftlog.ErrDamaged) {
		t.Errorf("%v", err)
	}
	if !slices.Equal(content(), before) {
		t.Error("the log was changed")
	}
}
