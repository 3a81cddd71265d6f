package raft

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestRetention_isBounded(t *testing.T) {
	for _, most := range []int{maxRetained, usualRetained, maxRetainedAlone} {
		for _, size := range []int{1 << 10, 100 << 10, 3 << 19, 10 << 20} {
			var h retention
			forgotten := uint64(0)
			for index := uint64(1); index <= 40_000; index++ {
				forgotten = max(forgotten, h.add(index, size, most))
				if bytes := int(index-forgotten) * size; bytes > most {
					t.Fatalf("entries of %d bytes: %d bytes are in memory at entry %d, want at most %d", size, bytes, index, most)
				}
			}
			if forgotten == 0 {
				t.Errorf("entries of %d bytes: none was dropped from memory", size)
			}
		}
	}
}

func TestRetention_leaderKeepsMoreOnlyForAMemberThatIsBehind(t *testing.T) {
	s := newSwarm(t)
	s.tick = 200 * time.Millisecond
	for range 3 {
		s.add()
	}
	s.awaitEqualStores(s.members...)
	leader := s.leader()
	behind := s.members[slices.IndexFunc(s.members, func(m *member) bool { return m != leader })]
	written := 0
	write := func(bytes int) {
		for end := written + bytes; written < end; written += 1 << 20 {
			large := secret(fmt.Sprint(written))
			large.Spec.Data = make([]byte, 1<<20)
			s.store(large)
		}
	}
	firstKept := func() uint64 {
		first, _ := leader.node.memory.FirstIndex()
		return first
	}
	term := leader.node.status.Load().term
	if err := behind.halt(); err != nil {
		t.Fatal(err)
	}
	needed, _ := leader.node.memory.LastIndex()
	write(usualRetained + 3<<20)
	during := firstKept()
	behind.restart()
	s.awaitEqualStores(s.members...)
	write(3 << 20)
	if leader.node.status.Load().term != term {
		t.Skip("a slow machine has caused an election")
	}
	if after := firstKept(); during > needed+1 || after <= needed+1 {
		t.Errorf("a member needed the entries after %d; the leader kept those from %d on, and later from %d on",
			needed, during, after)
	}
}
