package raft

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// dockerManager is member 1, which behaves like Docker's managers: its messages don't include its
// address.
type dockerManager struct {
	swarmv1.UnimplementedRaftServer
	received chan *raftpb.Message
}

func (d dockerManager) ProcessRaftMessage(_ context.Context, r *swarmv1.ProcessRaftMessageRequest) (*swarmv1.ProcessRaftMessageResponse, error) {
	m := &raftpb.Message{}
	if err := proto.Unmarshal(r.GetMessage(), m); err != nil {
		return nil, err
	}
	d.received <- m
	return &swarmv1.ProcessRaftMessageResponse{}, nil
}

// answer waits for a message of the given type.
func (d dockerManager) answer(t *testing.T, kind raftpb.MessageType) *raftpb.Message {
	t.Helper()
	for {
		select {
		case m := <-d.received:
			if m.GetType() == kind {
				return m
			}
		case <-time.After(testTimeout):
			t.Fatalf("timed out waiting for a message of type %v", kind)
		}
	}
}

// A released version joined managers of Docker 20.10. They count it as a member and have sent it a
// snapshot that it rejected. After a restart, it knows nothing but its raft ID.
func TestNode_withoutALogWorksWithManagersOfDocker(t *testing.T) {
	docker := dockerManager{received: make(chan *raftpb.Message, 1000)}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	swarmv1.RegisterRaftServer(server, docker)
	go server.Serve(l)
	defer server.Stop()

	m := &member{t: t, name: "node2", disk: &memoryDisk{}}
	m.serve("127.0.0.1:0")
	defer m.grpc.Stop()
	m.start(Config{
		Me: &swarmv1.RaftMember{RaftId: 2, NodeId: m.name}, Logger: m.logger(),
		Locate: func(context.Context, uint64) (string, error) { return l.Addr().String(), nil },
	})
	defer m.halt()
	conn, err := (&member{name: "node1"}).dial(t.Context(), m.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	send := func(message *raftpb.Message) {
		t.Helper()
		message.From, message.To, message.Term = new(uint64(1)), new(uint64(2)), new(uint64(3))
		data, err := proto.Marshal(message)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := swarmv1.NewRaftClient(conn).ProcessRaftMessage(testContext(t), &swarmv1.ProcessRaftMessageRequest{Message: data}); err != nil {
			t.Fatal(err)
		}
	}

	send(&raftpb.Message{Type: raftpb.MsgVote.Enum(), Index: new(uint64(57)), LogTerm: new(uint64(2))})
	if vote := docker.answer(t, raftpb.MsgVoteResp); vote.GetReject() {
		t.Fatal("the member rejected the vote for the only other member")
	}

	older := &checkpoint{
		index: 50, term: 2, store: store.New().Snapshot(),
		config: newConfiguration(&swarmv1.ClusterSnapshot{Members: []*swarmv1.RaftMember{{RaftId: 1, NodeId: "node1", Addr: l.Addr().String()}}},
			&raftpb.ConfState{Voters: []uint64{1}}),
	}
	var data bytes.Buffer
	if _, err := older.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	send(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), Snapshot: &raftpb.Snapshot{Data: data.Bytes(), Metadata: older.metadata()}})
	if got := docker.answer(t, raftpb.MsgAppResp).GetIndex(); got != 50 {
		t.Fatalf("the member acknowledged index %d after the snapshot, want 50", got)
	}
}
