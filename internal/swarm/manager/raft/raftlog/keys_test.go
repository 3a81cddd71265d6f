package raftlog_test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

func TestRotateKey_makesTheOldKeyUseless(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 4), entries(1, 1, 9), true))
	must(t, l.SaveSnapshot(snapshot(1, 4, "the store")))
	old, _ := cfg.Keys.Keys()
	must(t, l.RotateKey())
	fresh, _ := cfg.Keys.Keys()
	if len(fresh.Current) != 32 || bytes.Equal(fresh.Current, old.Current) || len(fresh.Pending) > 0 {
		t.Errorf("the keys after the rotation are %v, before it %v", fresh, old)
	}
	must(t, l.Save(nil, entries(1, 10, 10), true))
	closeLog(t, l)
	thief := cfg
	thief.Keys = &keys{keys: old}
	if _, err := raftlog.Read(thief); !errors.Is(err, raftlog.ErrWrongKey) {
		t.Errorf("Read with the old key: got error %v, want ErrWrongKey", err)
	}
	_, state := open(t, cfg)
	equal(t, state, &raftlog.State{Member: me, HardState: hard(1, 7, 4), Snapshot: snapshot(1, 4, "the store"), Entries: entries(1, 5, 10)})
}

func TestOpen_rotatesTheKeyWhenAsked(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 4), entries(1, 1, 9), true))
	closeLog(t, l)
	old, _ := cfg.Keys.Keys()
	must(t, cfg.Keys.SetKeys(raftkeys.Keys{Current: old.Current, NeedsRotation: true}))
	open(t, cfg)
	if now, _ := cfg.Keys.Keys(); now.NeedsRotation || bytes.Equal(now.Current, old.Current) {
		t.Error("the key was not rotated")
	}
}

func TestRotateKey_continuesAfterAnInterruption(t *testing.T) {
	// Each update of the stored keys fails once: before the first, and before the last.
	for failAt := 1; failAt <= 2; failAt++ {
		cfg := config(t)
		store := cfg.Keys.(*keys)
		l := create(t, cfg)
		must(t, l.Save(hard(1, 7, 4), entries(1, 1, 9), true))
		must(t, l.SaveSnapshot(snapshot(1, 4, "the store")))
		count, broken := 0, errors.New("no power")
		store.before = func() error {
			if count++; count == failAt {
				return broken
			}
			return nil
		}
		if err := l.RotateKey(); !errors.Is(err, broken) {
			t.Fatalf("got %v", err)
		}
		must(t, l.Save(nil, entries(1, 10, 10), true))
		closeLog(t, l)
		l, state := open(t, cfg)
		equal(t, state.Entries, entries(1, 5, 10))
		closeLog(t, l)
		if now, _ := cfg.Keys.Keys(); len(now.Pending) > 0 {
			t.Error("a new key is still pending")
		}
	}
}

func TestLog_isEncryptedOnDisk(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	secret := entries(1, 1, 1)
	secret[0].Data = []byte("a-secret-in-an-entry")
	must(t, l.Save(hard(1, 7, 1), secret, true))
	must(t, l.SaveSnapshot(snapshot(1, 1, "a-secret-in-a-snapshot")))
	must(t, l.Save(nil, entries(1, 2, 2), true))
	for _, path := range append(files(t, cfg, "wal-v3-encrypted/*"), files(t, cfg, "snap-v3-encrypted/*")...) {
		data, err := os.ReadFile(path)
		must(t, err)
		if strings.Contains(string(data), "secret") || strings.Contains(string(data), "entry") {
			t.Errorf("%s is not encrypted", path)
		}
	}
}

// The log can be read with etcd's package and the key.
func TestLog_isReadableWithEtcdsPackage(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 4), entries(1, 1, 9), true))
	closeLog(t, l)
	w, err := wal.OpenForRead(nil, cfg.Dir+"/wal-v3-encrypted", &walpb.Snapshot{})
	must(t, err)
	metadata, state, found, err := w.ReadAll()
	must(t, err)
	equal(t, state, hard(1, 7, 4))
	member := &swarmv1.RaftMember{}
	must(t, proto.Unmarshal(metadata, member))
	equal(t, member, me)
	if len(found) != 9 {
		t.Errorf("%d entries", len(found))
	}
	record := &swarmv1.MaybeEncryptedRecord{}
	must(t, proto.Unmarshal(found[0].GetData(), record))
	if record.Algorithm != swarmv1.MaybeEncryptedRecord_SECRETBOX_SALSA20_POLY1305 || len(record.Nonce) != 24 {
		t.Errorf("got the record %v, want an encrypted one", record)
	}
}
