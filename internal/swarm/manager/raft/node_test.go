package raft

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func TestNode_replicatesAmongThreeManagers(t *testing.T) {
	s := newSwarm(t)
	s.add()
	s.write("alone")
	s.add()
	s.add()
	for i := range 20 {
		s.write(fmt.Sprint("secret", i))
	}
	s.awaitEqualStores(s.members...)
	if n := s.members[2].store.View().Secrets.Len(); n != 21 {
		t.Fatalf("%d secrets, want 21", n)
	}
}

func TestNode_survivesARestartOfTheLeader(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	lost := s.leader()
	if err := lost.halt(); err != nil {
		t.Fatalf("stopping the leader: %v", err)
	}
	s.write("without it")
	lost.restart()
	s.write("after")
	s.awaitEqualStores(s.members...)
}

func TestNode_restoresItsStateFromDisk(t *testing.T) {
	s := newSwarm(t)
	s.onDisk = true
	for range 3 {
		s.add()
	}
	s.snapshotEvery(7)
	for round := range 4 {
		for i := range 10 {
			s.write(fmt.Sprint("secret", round, i))
		}
		for _, m := range s.members {
			m.halt()
		}
		for _, m := range s.members {
			m.restart()
		}
	}
	s.awaitEqualStores(s.members...)
	if n := s.members[0].store.View().Secrets.Len(); n != 40 {
		t.Fatalf("%d secrets, want 40", n)
	}
}

func TestNode_survivesARestartOfAllMembers(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	for _, m := range s.members {
		m.halt()
	}
	for _, m := range s.members {
		m.restart()
	}
	s.write("after")
	s.awaitEqualStores(s.members...)
	if n := s.members[0].store.View().Secrets.Len(); n != 2 {
		t.Fatalf("%d secrets, want 2", n)
	}
}

func TestNode_isReachableAfterARestartWithANewAddress(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	for _, m := range s.members {
		if m.node.Status().Leading {
			continue
		}
		m.halt()
		m.grpc.Stop()
		m.serve("127.0.0.1:0")
		m.restart()
		s.awaitEqualStores(s.members...)
		id := m.node.Status().RaftID
		err := s.leader().node.await(testContext(t), func(s *coreStatus) bool { return s.config.members[id].GetAddr() == m.addr })
		if err != nil {
			t.Fatalf("the other members don't have the new address: %v", err)
		}
	}
}

func TestSetAddr_updatesTheOtherMembers(t *testing.T) {
	s := newSwarm(t)
	for range 2 {
		s.add()
	}
	for _, m := range s.members {
		_, port, _ := net.SplitHostPort(m.addr)
		addr := net.JoinHostPort("localhost", port)
		if err := m.node.SetAddr(testContext(t), addr); err != nil {
			t.Fatal(err)
		}
	}
	s.write("after")
	s.awaitEqualStores(s.members...)
}

func TestNode_withoutAHostAnnouncesItsNewPort(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	s.awaitEqualStores(s.members...)
	m := s.members[2]
	id := m.node.Status().RaftID
	m.halt()
	m.grpc.Stop()
	m.serve("127.0.0.1:0")
	_, port, _ := net.SplitHostPort(m.addr)
	reachable := m.addr
	m.addr = net.JoinHostPort("0.0.0.0", port)
	m.restart()
	m.addr = reachable
	s.awaitEqualStores(s.members...)
	for _, other := range s.members {
		err := other.node.await(testContext(t), func(s *coreStatus) bool { return s.config.members[id].GetAddr() == reachable })
		if err != nil {
			t.Fatalf("%s doesn't have the new port: %v", other.name, err)
		}
	}
}

func TestRun_endsWhenTheDiskFails(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	leader := s.leader()
	broken := errors.New("no space left on device")
	leader.disk.fail(broken)
	if err := put(testContext(t), leader.store, "lost"); !errors.Is(err, store.ErrLeadershipLost) && !errors.Is(err, store.ErrNotLeader) {
		t.Fatalf("a write on a failed disk: got error %v", err)
	}
	s.write("after") // also for its disk, in case another member was the leader already
	if err := leader.ended(); !errors.Is(err, ErrDisk) || !errors.Is(err, broken) {
		t.Fatalf("the member ended with %v, want ErrDisk", err)
	}
}

func TestRun_endsWhenTheDiskIsAnOlderCopy(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	old := s.members[0]
	for i := 0; ; i++ {
		s.awaitEqualStores(s.members...)
		for _, m := range s.members {
			if !m.node.Status().Leading {
				old = m
			}
		}
		copied := old.disk.state()
		s.write(fmt.Sprint("after copy ", i))
		s.awaitEqualStores(s.members...)
		old.halt()
		old.disk.hard, old.disk.entries = copied.HardState, copied.Entries
		old.restart()
		// Only a leader whose term began before the copy was restored knows which entries are
		// missing. A new leader, which a slow machine may cause at any time, sends them again.
		err := old.node.Barrier(testContext(t))
		for errors.Is(err, ErrNoLeader) {
			err = old.node.Barrier(testContext(t))
		}
		if err != nil {
			break
		}
	}
	if err := old.ended(); !errors.Is(err, ErrInconsistent) {
		t.Fatalf("the member ended with %v, want ErrInconsistent", err)
	}
	s.write("without it")
}

func TestRun_transfersLeadershipWhenTheDiskHangs(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	leader := s.leader()
	goOn := make(chan struct{})
	leader.disk.hang(goOn)
	hung := make(chan error, 1)
	go func() { hung <- put(testContext(t), leader.store, "hangs") }()
	err := leader.node.await(testContext(t), func(s *coreStatus) bool { return s.leader != 0 && !s.leading })
	close(goOn)
	if err != nil {
		t.Fatalf("the leader with a hanging disk didn't transfer its leadership: %v", err)
	}
	<-hung
	s.write("after")
	s.awaitEqualStores(s.members...)
}

func TestBarrier_failsWithoutALeader(t *testing.T) {
	s := newSwarm(t)
	for range 2 {
		s.add()
	}
	s.write("before")
	s.members[0].halt()
	if err := s.members[1].node.Barrier(testContext(t)); !errors.Is(err, ErrNoLeader) {
		t.Fatalf("Barrier without a leader: got error %v, want ErrNoLeader", err)
	}
	s.members[0].restart()
	s.awaitEqualStores(s.members...)
}

func TestLeadership_alternates(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	leader := s.leader()
	next := func(want bool) {
		t.Helper()
		select {
		case got := <-leader.node.Leadership():
			if got != want {
				t.Fatalf("Leadership: got %v, want %v", got, want)
			}
		case <-time.After(testTimeout):
			t.Fatal("timed out waiting for a change of leadership")
		}
	}
	next(true)
	if err := leader.node.Transfer(testContext(t)); err != nil && !isTemporary(err) {
		t.Fatal(err)
	}
	leader.halt() // ends its leadership in any case
	next(false)
	s.write("after")
}

func TestSnapshot_reachesMembersThatAreFarBehind(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.snapshotEvery(5)
	s.awaitEqualStores(s.members...)
	behind := s.members[2]
	behind.halt()
	// Its disk may have more than its memory: the node can stop between the two.
	last := behind.disk.snapshot.GetMetadata().GetIndex()
	for _, e := range behind.disk.entries {
		last = e.GetIndex()
	}
	for i := 0; ; i++ {
		s.write(fmt.Sprint("secret", i))
		first, _ := s.members[0].node.memory.FirstIndex()
		other, _ := s.members[1].node.memory.FirstIndex()
		if min(first, other) > last+1 {
			break // both have dropped entries that it needs
		}
	}
	behind.restart()
	s.awaitEqualStores(s.members...)
	behind.disk.mu.Lock()
	defer behind.disk.mu.Unlock()
	if behind.disk.received == 0 {
		t.Fatal("the member that was behind has got no snapshot")
	}
}
