package dockerstate

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// replica applies a log, as the manager did that wrote it.
type replica struct {
	store   *store.Store
	members map[uint64]*swarmv1.RaftMember
	removed map[uint64]bool
}

// newReplica begins with a decrypted snapshot, or with nothing if it is nil.
func newReplica(snapshot *raftpb.Snapshot) (*replica, error) {
	r := &replica{store: store.New(), members: map[uint64]*swarmv1.RaftMember{}, removed: map[uint64]bool{}}
	state := &swarmv1.Snapshot{}
	if err := proto.Unmarshal(snapshot.GetData(), state); err != nil {
		return nil, fmt.Errorf("read the snapshot: %w", err)
	}
	if v := state.GetVersion(); v != swarmv1.Snapshot_V0 {
		return nil, fmt.Errorf("the snapshot has the unknown version %d: use a newer skep", v)
	}
	for _, member := range state.GetMembership().GetMembers() {
		r.members[member.GetRaftId()] = member
	}
	for _, id := range state.GetMembership().GetRemoved() {
		r.removed[id] = true
	}
	objects, err := proto.Marshal(state.GetStore())
	if err != nil {
		return nil, err
	}
	return r, r.store.Restore(bytes.NewReader(objects))
}

// apply applies an encrypted entry.
func (r *replica) apply(entry *raftpb.Entry, keys keyring) error {
	if len(entry.GetData()) == 0 {
		return nil // the first entry of a leader
	}
	plain, err := keys.open(entry.GetData())
	if err != nil {
		return err
	}
	return r.applyPlain(entry.GetIndex(), entry.GetType(), plain)
}

func (r *replica) applyPlain(index uint64, kind raftpb.EntryType, plain []byte) error {
	switch kind {
	case raftpb.EntryNormal:
		request := &swarmv1.InternalRaftRequest{}
		if err := proto.Unmarshal(plain, request); err != nil {
			return err
		}
		return r.store.Apply(index, request)
	case raftpb.EntryConfChange:
		change := &raftpb.ConfChange{}
		if err := proto.Unmarshal(plain, change); err != nil {
			return err
		}
		return r.changeMembers(change)
	}
	return errors.New("it changes the members in a way that managers of a swarm do not use")
}

func (r *replica) changeMembers(change *raftpb.ConfChange) error {
	id := change.GetNodeId()
	if change.GetType() == raftpb.ConfChangeRemoveNode {
		delete(r.members, id)
		r.removed[id] = true
		return nil
	}
	member := &swarmv1.RaftMember{}
	if err := proto.Unmarshal(change.GetContext(), member); err != nil {
		return err
	}
	if !r.removed[id] {
		r.members[id] = member
	}
	return nil
}

func (r *replica) snapshot() (*swarmv1.Snapshot, error) {
	var objects bytes.Buffer
	if _, err := r.store.Snapshot().WriteTo(&objects); err != nil {
		return nil, err
	}
	state := &swarmv1.Snapshot{
		Membership: &swarmv1.ClusterSnapshot{Members: slices.Collect(maps.Values(r.members)), Removed: slices.Collect(maps.Keys(r.removed))},
		Store:      &swarmv1.StoreSnapshot{},
	}
	return state, proto.Unmarshal(objects.Bytes(), state.Store)
}
