package control_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
)

const noLeader = "The swarm does not have a leader. It's possible that too few managers are online. " +
	"Make sure more than half of the managers are online."

// unresponsiveRaft simulates a majority that never responds.
type unresponsiveRaft struct{}

func (unresponsiveRaft) Propose(*swarmv1.InternalRaftRequest, func(uint64, error)) {}

func blockUntilDone(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestWithoutAMajority_readsFailInBoundedTime(t *testing.T) {
	s := newSwarm(t, node("a", manager))
	s.raft.barrier, s.raft.members = blockUntilDone, members("a")
	s.Server = control.New(control.Config{Store: s.store, Raft: s.raft, Patience: time.Millisecond})
	_, err := s.ListNodes(t.Context(), &swarmv1.ListNodesRequest{})
	wantError(t, err, codes.Unavailable, noLeader)
}

func TestWithoutAMajority_writesFailInBoundedTime(t *testing.T) {
	s := newSwarm(t)
	s.store.Follow()
	s.store.Lead(unresponsiveRaft{}, 1)
	s.Server = control.New(control.Config{Store: s.store, Raft: s.raft, Patience: time.Millisecond})
	_, err := s.CreateConfig(t.Context(), &swarmv1.CreateConfigRequest{Spec: &swarmv1.ConfigSpec{Annotations: called("c"), Data: []byte("x")}})
	wantError(t, err, codes.DeadlineExceeded, noLeader+" The change may have been made or not: look before you repeat it.")
}

func TestWithoutALeader_writesSaySo(t *testing.T) {
	s := newSwarm(t)
	s.store.Follow()
	create := func() error {
		_, err := s.CreateConfig(t.Context(), &swarmv1.CreateConfigRequest{Spec: &swarmv1.ConfigSpec{Annotations: called("c"), Data: []byte("x")}})
		return err
	}
	wantError(t, create(), codes.Unavailable, noLeader)
	s.raft.members = members("another")
	wantError(t, create(), codes.Unavailable, "The swarm has just changed its leader: try again.")
}

func TestReads_includeAllCommittedChanges(t *testing.T) {
	s := newSwarm(t)
	s.raft.barrier = func(context.Context) error {
		s.add(t, node("late", worker)) // as if it arrived while the read waited
		return nil
	}
	if got := must[*swarmv1.ListNodesResponse](t)(s.ListNodes(t.Context(), &swarmv1.ListNodesRequest{})); len(got.GetNodes()) != 1 {
		t.Errorf("got %v", got)
	}
}
