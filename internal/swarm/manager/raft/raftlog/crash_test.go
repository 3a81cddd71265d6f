package raftlog_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/crash/faultfs"
)

// step is a call of the log, and its effect on the expected state.
type step struct {
	name string
	do   func(*raftlog.Log) error
	then func(*raftlog.State)
}

func save(hs *raftpb.HardState, add []*raftpb.Entry) step {
	return step{
		name: fmt.Sprintf("save %d entries", len(add)),
		do:   func(l *raftlog.Log) error { return l.Save(hs, add, true) },
		then: func(s *raftlog.State) {
			s.HardState = hs
			if len(add) > 0 {
				kept := add[0].GetIndex() - s.Snapshot.GetMetadata().GetIndex() - 1
				s.Entries = append(slices.Clone(s.Entries[:kept]), add...)
			}
		},
	}
}

func saveSnapshot(s *raftpb.Snapshot, hs *raftpb.HardState, dropped int) step {
	return step{
		name: fmt.Sprintf("save the snapshot at %d", s.GetMetadata().GetIndex()),
		do:   func(l *raftlog.Log) error { return l.SaveSnapshot(s) },
		then: func(state *raftlog.State) {
			state.Snapshot, state.HardState, state.Entries = s, hs, state.Entries[dropped:]
		},
	}
}

var rotate = step{name: "rotate the key", do: (*raftlog.Log).RotateKey, then: func(*raftlog.State) {}}

// allSteps covers all operations of a log.
var allSteps = []step{
	save(hard(1, 7, 0), entries(1, 1, 3)),
	save(hard(1, 7, 3), entries(1, 4, 30)),
	save(hard(2, 9, 3), nil),
	save(hard(2, 9, 20), entries(2, 12, 50)), // a new leader replaces some entries
	rotate,
	saveSnapshot(snapshot(1, 10, "first"), hard(2, 9, 20), 10),
	save(hard(2, 9, 50), entries(2, 51, 52)),
	rotate,
	saveSnapshot(snapshot(2, 50, "second"), hard(2, 9, 50), 40),
	saveSnapshot(snapshot(3, 200, "from the leader"), hard(3, 0, 200), 2),
	save(hard(3, 8, 201), entries(3, 201, 202)),
	save(hard(3, 8, 201), entries(3, 203, 203)),
}

// runSteps runs the steps until one fails. It returns the state that must survive, and the state
// that may survive if the failed step took effect.
func runSteps(l *raftlog.Log, steps []step) (promised, maybe *raftlog.State, failed error) {
	promised = &raftlog.State{Member: me, HardState: &raftpb.HardState{}}
	for _, s := range steps {
		next := *promised
		s.then(&next)
		if err := s.do(l); err != nil {
			return promised, &next, fmt.Errorf("%s: %w", s.name, err)
		}
		promised = &next
	}
	return promised, promised, nil
}

// show formats a state: everything but the entries, and each entry.
func show(s *raftlog.State) (string, []string) {
	var lines []string
	for _, e := range s.Entries {
		lines = append(lines, fmt.Sprintf("%d of term %d: %s", e.GetIndex(), e.GetTerm(), e.GetData()))
	}
	return fmt.Sprintf("member %d; term %d, vote %d, committed %d; snapshot at %d: %s", s.Member.GetRaftId(),
		s.HardState.GetTerm(), s.HardState.GetVote(), s.HardState.GetCommit(), s.Snapshot.GetMetadata().GetIndex(), s.Snapshot.GetData()), lines
}

// check returns an error text if a state after a failure is wrong. It must include everything that
// was acknowledged, and may include the unacknowledged step, or the first of its entries.
func check(got, promised, maybe *raftlog.State) string {
	gotHead, gotEntries := show(got)
	head, entries := show(promised)
	maybeHead, maybeEntries := show(maybe)
	if gotHead == head && slices.Equal(gotEntries, entries) || gotHead == maybeHead && slices.Equal(gotEntries, maybeEntries) {
		return ""
	}
	same := 0
	for same < min(len(entries), len(maybeEntries)) && entries[same] == maybeEntries[same] {
		same++
	}
	if n := len(gotEntries); gotHead == head && n >= same && n <= len(maybeEntries) && slices.Equal(gotEntries, maybeEntries[:n]) {
		return ""
	}
	return cmp.Diff(append([]string{head}, entries...), append([]string{gotHead}, gotEntries...))
}

// crash runs life on a disk with the given fault at its nth operation, cuts the power, and opens
// the log again. It returns false if life has fewer than n operations.
func crash(t *testing.T, disk *faultfs.Disk, n int, fault faultfs.Fault) bool {
	t.Helper()
	keys := &keys{before: func() error {
		if disk.Off() {
			return errors.New("no power")
		}
		return nil
	}}
	cfg := config(t)
	cfg.Dir, cfg.Keys = fmt.Sprintf("%s/%d", disk.Path, n), keys
	l, err := raftlog.Create(cfg, me)
	if err != nil {
		t.Fatal(err)
	}
	count := 0
	disk.Inject(func(faultfs.Op) faultfs.Fault {
		if count++; count == n {
			return fault
		}
		return faultfs.Fault{}
	})
	promised, maybe, failed := runSteps(l, allSteps)
	if failed != nil && !fault.PowerOff {
		if err := l.Save(nil, entries(9, 1, 1), true); !errors.Is(err, raftlog.ErrFailed) {
			t.Errorf("operation %d: Save after the failure %v: got error %v, want ErrFailed", n, failed, err)
		}
	}
	disk.PowerOff()
	l.Close()
	disk.PowerOn()

	l, state, err := raftlog.Open(cfg)
	if err != nil {
		t.Fatalf("operation %d (%v): %v", n, failed, err)
	}
	if diff := check(state, promised, maybe); diff != "" {
		t.Fatalf("operation %d (%v): (-promised +got)\n%s", n, failed, diff)
	}
	// The log must be usable again.
	last := state.Snapshot.GetMetadata().GetIndex() + uint64(len(state.Entries))
	must(t, l.Save(hard(10, 7, last), entries(10, last+1, last+2), true))
	closeLog(t, l)
	l, again := open(t, cfg)
	state.HardState, state.Entries = hard(10, 7, last), append(state.Entries, entries(10, last+1, last+2)...)
	if diff := check(again, state, state); diff != "" {
		t.Fatalf("operation %d, opened again: (-want +got)\n%s", n, diff)
	}
	closeLog(t, l)
	must(t, os.RemoveAll(cfg.Dir))
	return count >= n
}

// stride returns the distance between the operations that fail. Normally only every nth operation
// is tested, because each means a whole run of life on a slow disk; long tests cover all.
func stride(n int) int {
	if longtest.Enabled() {
		return 1
	}
	return n
}

func TestLog_survivesAPowerCutAtEveryOperation(t *testing.T) {
	disk := faultfs.New(t, 1)
	for n := 1; crash(t, disk, n, faultfs.Fault{PowerOff: true}); n += stride(4) {
	}
}

func TestLog_survivesAnErrorAtEveryOperation(t *testing.T) {
	for i, fault := range []faultfs.Fault{
		{Errno: syscall.ENOSPC, Half: true},
		{Errno: syscall.EIO},
		{Errno: syscall.EROFS},
	} {
		t.Run(fault.Errno.Error(), func(t *testing.T) {
			disk := faultfs.New(t, 1)
			for n := 1 + i*stride(5); crash(t, disk, n, fault); n += stride(15) {
			}
		})
	}
}
