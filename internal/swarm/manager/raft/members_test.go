package raft

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestRemove_stopsOnlyTheRemovedMember(t *testing.T) {
	s := newSwarm(t)
	for range 4 {
		s.add()
	}
	s.awaitEqualStores(s.members...)
	leader := s.leader()
	var gone *member
	for _, m := range s.members {
		if m != leader {
			gone = m
		}
	}
	id := gone.node.Status().RaftID
	// The member learns of its removal only after its restart, from the others.
	gone.halt()
	s.remove(id)
	gone.restart()
	if err := gone.ended(); !errors.Is(err, ErrRemoved) {
		t.Fatalf("the removed member ended with %v, want ErrRemoved", err)
	}
	// Its server still runs, and the others still send to it.
	for _, m := range s.members {
		if m == gone {
			continue
		}
		conn, err := m.dial(t.Context(), gone.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = swarmv1.NewRaftClient(conn).ProcessRaftMessage(testContext(t), &swarmv1.ProcessRaftMessageRequest{})
		if status.Code(err) != codes.Unavailable {
			t.Fatalf("a removed member responded with %v, want Unavailable", err)
		}
	}
	s.write("after")
	for _, m := range s.members {
		if m != gone {
			s.awaitEqualStores(m)
		}
	}
}

func TestRemove_reachesTheMemberThroughItsOwnLog(t *testing.T) {
	s := newSwarm(t)
	for range 2 {
		s.add()
	}
	s.awaitEqualStores(s.members...)
	gone := s.members[1]
	s.remove(gone.node.Status().RaftID)
	if err := gone.ended(); !errors.Is(err, ErrRemoved) {
		t.Fatalf("the removed member ended with %v, want ErrRemoved", err)
	}
	s.write("alone")
	last := s.members[0].node
	if err := last.Remove(testContext(t), last.Status().RaftID); !errors.Is(err, ErrLastMember) {
		t.Fatalf("removing the last member: %v", err)
	}
}

// A manager that demotes itself may apply its removal before the leader's response has arrived.
func TestRemove_leavesTimeForResponsesOfTheLeader(t *testing.T) {
	for cause, want := range map[error]time.Duration{ErrRemoved: removalGrace, context.Canceled: 0} {
		synctest.Test(t, func(t *testing.T) {
			conn, err := grpc.NewClient("passthrough:///leader", grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				t.Fatal(err)
			}
			n := &Node{leader: leaderConn{id: 1, conn: conn}}
			n.status.Store(&coreStatus{leader: 1})
			ctx, stop := context.WithCancelCause(t.Context())
			stop(cause)
			began := time.Now()
			go n.leader.run(ctx, n) // ends with the connection
			conn.WaitForStateChange(t.Context(), connectivity.Idle)
			if took := time.Since(began); took != want {
				t.Errorf("after %q, the connection to the leader was closed after %s, want %s", cause, took, want)
			}
		})
	}
}

func TestRemove_isIdempotent(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.awaitEqualStores(s.members...)
	leader := s.leader()
	id := s.members[0].node.Status().RaftID
	if s.members[0] == leader {
		id = s.members[1].node.Status().RaftID
	}
	answers := make(chan error, 4)
	for range cap(answers) {
		go func() { answers <- leader.node.Remove(testContext(t), id) }()
	}
	for range cap(answers) {
		if err := <-answers; err != nil && !isTemporary(err) {
			t.Error(err)
		}
	}
}

func TestRemove_ofTheLeaderTransfersLeadershipFirst(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.awaitEqualStores(s.members...)
	leader := s.leader()
	s.remove(leader.node.Status().RaftID)
	if err := leader.ended(); !errors.Is(err, ErrRemoved) {
		t.Fatalf("the removed leader ended with %v, want ErrRemoved", err)
	}
	s.write("after")
	if n := len(s.leader().node.Status().Members); n != 2 {
		t.Fatalf("%d members, want 2", n)
	}
}

func TestStatus_namesTheLeaderThatHasTransferredLeadership(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	// On a busy machine, the transfer may time out, or another election may follow.
	for range 10 {
		s.awaitEqualStores(s.members...)
		old := s.leader().node
		before := old.Status()
		if err := old.Transfer(testContext(t)); err != nil || before.Leader == nil {
			continue
		}
		now := s.leader().node.Status()
		if now.Leading && now.Predecessor == before.Leader.NodeID {
			if got := old.Status().Predecessor; got != "" {
				t.Errorf("a follower has the predecessor %s", got)
			}
			return
		}
	}
	t.Error("no leader has named its predecessor")
}

func TestRemove_refusesToLoseTheQuorum(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.awaitEqualStores(s.members...)
	down := s.members[2].node.Status().RaftID
	s.members[2].halt()
	for {
		leader := s.leader()
		up := s.members[0]
		if up == leader {
			up = s.members[1]
		}
		err := leader.node.await(testContext(t), func(s *coreStatus) bool { return !s.leading || !s.active[down] })
		if err != nil {
			t.Fatal(err)
		}
		err = leader.node.Remove(testContext(t), up.node.Status().RaftID)
		if errors.Is(err, ErrWouldLoseQuorum) {
			break
		}
		if !errors.Is(err, ErrNotLeader) {
			t.Fatalf("removing the last other member that is up: %v", err)
		}
	}
	s.remove(down)
}

// serveDocker starts a server that only implements SwarmKit's protocol, and returns its address.
func serveDocker(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	engine := grpc.NewServer()
	health := rpc.NewHealth()
	health.Set(rpc.HealthRaft, true)
	swarmv1.RegisterHealthServer(engine, health)
	swarmv1.RegisterRaftServer(engine, swarmv1.UnimplementedRaftServer{})
	go engine.Serve(l)
	t.Cleanup(engine.Stop)
	return l.Addr().String()
}

func TestJoin_refusesManagersOfDocker(t *testing.T) {
	s := newSwarm(t)
	s.add()
	if _, err := s.leader().node.Join(testContext(t), "engine", serveDocker(t)); !errors.Is(err, errDockerManager) {
		t.Fatalf("a manager of Docker's swarm mode joined: %v", err)
	}
	if n := len(s.leader().node.Status().Members); n != 1 {
		t.Fatalf("%d members, want 1", n)
	}
}

func TestJoin_acceptsManagersOfDockerDuringATakeover(t *testing.T) {
	s := newSwarm(t)
	s.add()
	s.store(&swarmv1.Cluster{Id: "cluster", Spec: &swarmv1.ClusterSpec{Annotations: &swarmv1.Annotations{
		Name: "default", Labels: map[string]string{skeplabel.Takeover: skeplabel.TakeoverOpen},
	}}})
	resp, err := s.leader().node.Join(testContext(t), "engine", serveDocker(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(resp.GetMembers()) != 2 {
		t.Fatalf("%d members, want 2", len(resp.GetMembers()))
	}
}

func TestJoin_afterALostDiskAssignsANewRaftID(t *testing.T) {
	s := newSwarm(t)
	for range 3 {
		s.add()
	}
	s.write("before")
	s.awaitEqualStores(s.members...)
	m := s.members[2]
	before := m.node.Status().RaftID
	m.halt()
	m.server.Attach(nil)
	m.disk = &memoryDisk{}
	s.admit(m)
	s.write("after")
	s.awaitEqualStores(s.members...)
	if m.node.Status().RaftID == before {
		t.Fatalf("the member with a new disk still has the Raft ID %x", before)
	}
	// The status is published shortly after the store has changed.
	if err := m.node.await(testContext(t), func(s *coreStatus) bool { return len(s.config.members) == 3 && s.config.removed[before] }); err != nil {
		t.Fatal(err)
	}
}

func TestJoin_refusesDemotedNodes(t *testing.T) {
	s := newSwarm(t)
	m := s.add()
	s.store(&swarmv1.Node{Id: "demoted", Spec: &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_WORKER}})
	if _, err := s.leader().node.Join(testContext(t), "demoted", m.addr); !errors.Is(err, errWorker) {
		t.Fatalf("a demoted node joined: %v", err)
	}
}

func TestJoin_againInAClusterOfTwoKeepsTheRaftID(t *testing.T) {
	s := newSwarm(t)
	s.add()
	m := s.add()
	first := m.node.Status().RaftID
	if again := s.join(m); again.GetRaftId() != first || len(again.GetMembers()) != 2 {
		t.Fatalf("joined with Raft ID %x, then with %x in a cluster of %d members", first, again.GetRaftId(), len(again.GetMembers()))
	}
}
