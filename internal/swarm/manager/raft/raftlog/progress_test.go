package raftlog_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

func lastSegment(t *testing.T, cfg raftlog.Config) string {
	t.Helper()
	all := files(t, cfg, "wal-v3-encrypted/*.wal")
	return all[len(all)-1]
}

func TestRead_noticesALostEndOfAnyLength(t *testing.T) {
	cfg, want := newClosedLog(t)
	path := lastSegment(t, cfg)
	data, err := os.ReadFile(path)
	must(t, err)
	for end := 0; end < len(data); end += stride(7) {
		must(t, os.WriteFile(path, data[:end], 0o600))
		wantStateOrError(t, cfg, want, "cut to %d bytes", end)
		must(t, os.Truncate(path, int64(len(data))))
		wantStateOrError(t, cfg, want, "zeros from byte %d on", end)
	}
	must(t, os.Remove(path))
	wantStateOrError(t, cfg, want, "without the last segment")
}

func TestOpen_noticesThatAllSegmentsAreLost(t *testing.T) {
	cfg, _ := newClosedLog(t)
	must(t, os.RemoveAll(filepath.Join(cfg.Dir, "wal-v3-encrypted")))
	if _, _, err := raftlog.Open(cfg); !errors.Is(err, raftlog.ErrDamaged) || !raftlog.Exists(cfg.Dir) {
		t.Errorf("got error %v, want ErrDamaged of a log that exists", err)
	}
}

// Earlier releases do not write the file, and a power cut may leave an old or a torn one.
func TestOpen_acceptsAMissingOldOrTornProgress(t *testing.T) {
	cfg := config(t)
	path := filepath.Join(cfg.Dir, "progress")
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 9), true))
	old, err := os.ReadFile(path)
	must(t, err)
	must(t, l.Save(hard(2, 0, 2), entries(2, 3, 4), true)) // fewer entries than before
	closeLog(t, l)
	torn := append([]byte{0xff}, old[1:]...)
	for _, content := range [][]byte{old, torn, old[:20], {}, nil} {
		must(t, os.WriteFile(path, content, 0o600))
		if content == nil {
			must(t, os.Remove(path))
		}
		l, state := open(t, cfg)
		equal(t, len(state.Entries), 4)
		closeLog(t, l)
	}
}

func TestRecovery_acceptsALostEndOnlyWhenItIsApplied(t *testing.T) {
	cfg := config(t)
	l := create(t, cfg)
	must(t, l.Save(hard(1, 7, 0), entries(1, 1, 3), true))
	path := lastSegment(t, cfg)
	short, err := os.ReadFile(path)
	must(t, err)
	must(t, l.Save(hard(4, 7, 3), entries(4, 4, 5), true))
	closeLog(t, l)
	must(t, os.WriteFile(path, short, 0o600))
	for _, apply := range []bool{false, true} {
		if _, _, err := raftlog.Open(cfg); !errors.Is(err, raftlog.ErrIncomplete) {
			t.Fatalf("got error %v, want ErrIncomplete", err)
		}
		plan, err := raftlog.NewRecovery(cfg, "")
		must(t, err)
		if !strings.Contains(plan.String(), "it had entries up to 5, and now ends with entry 3") {
			t.Errorf("the plan does not name the loss:\n%s", plan)
		}
		if apply {
			must(t, plan.Apply())
		}
		must(t, plan.Close())
	}
	l, state := open(t, cfg)
	equal(t, state.HardState.GetTerm(), uint64(4))
	closeLog(t, l)
}

func TestProbe_succeedsOnANewAndAnOpenedLogAndKeepsTheProgress(t *testing.T) {
	must(t, create(t, config(t)).Probe())
	cfg, _ := newClosedLog(t)
	l, _ := open(t, cfg)
	path := filepath.Join(cfg.Dir, "progress")
	before, err := os.ReadFile(path)
	must(t, err)
	must(t, l.Probe())
	after, err := os.ReadFile(path)
	must(t, err)
	if len(before) == 0 || !bytes.Equal(before, after) {
		t.Errorf("the progress was %x, and is %x", before, after)
	}
	closeLog(t, l)
	if l.Probe() == nil {
		t.Error("a closed log has passed the probe")
	}
}
