package raftlog

import (
	"bytes"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Snapshots hold a swarmv1.Snapshot. Its store can be large, so its membership is extracted and
// replaced without decoding the rest.
const membershipField = protowire.Number(2)

// splitSnapshot returns the membership in a snapshot's data, and the other fields, still encoded.
func splitSnapshot(data []byte) (membership *swarmv1.ClusterSnapshot, rest [][]byte, err error) {
	membership = &swarmv1.ClusterSnapshot{}
	for at := 0; at < len(data); {
		number, _, n := protowire.ConsumeField(data[at:])
		if n < 0 {
			return nil, nil, fmt.Errorf("this is not the snapshot of a manager: %w", protowire.ParseError(n))
		}
		field := data[at : at+n]
		at += n
		if number != membershipField {
			rest = append(rest, field)
			continue
		}
		_, _, tag := protowire.ConsumeTag(field)
		value, n := protowire.ConsumeBytes(field[tag:])
		if n < 0 {
			return nil, nil, fmt.Errorf("this is not the snapshot of a manager: %w", protowire.ParseError(n))
		}
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(value, membership); err != nil {
			return nil, nil, fmt.Errorf("read the members in a snapshot: %w", err)
		}
	}
	return membership, rest, nil
}

func joinSnapshot(membership *swarmv1.ClusterSnapshot, rest [][]byte) ([]byte, error) {
	members, err := proto.Marshal(membership)
	if err != nil {
		return nil, err
	}
	field := protowire.AppendBytes(protowire.AppendTag(nil, membershipField, protowire.BytesType), members)
	return bytes.Join(append([][]byte{field}, rest...), nil), nil
}

// members is the membership after all entries of a log.
type members struct {
	known   map[uint64]*swarmv1.RaftMember
	removed map[uint64]bool
}

func membersOf(snapshot *raftpb.Snapshot, entries []*raftpb.Entry) (*members, error) {
	m := &members{known: map[uint64]*swarmv1.RaftMember{}, removed: map[uint64]bool{}}
	if snapshot != nil {
		membership, _, err := splitSnapshot(snapshot.GetData())
		if err != nil {
			return nil, err
		}
		for _, member := range membership.GetMembers() {
			m.known[member.GetRaftId()] = member
		}
		for _, id := range membership.GetRemoved() {
			m.removed[id] = true
		}
	}
	for _, entry := range entries {
		if err := m.apply(entry); err != nil {
			return nil, fmt.Errorf("entry %d: %w", entry.GetIndex(), err)
		}
	}
	return m, nil
}

func (m *members) apply(entry *raftpb.Entry) error {
	switch entry.GetType() {
	case raftpb.EntryNormal:
		return nil
	case raftpb.EntryConfChangeV2:
		return fmt.Errorf("it changes the members in a way that managers of a swarm do not use")
	}
	var change raftpb.ConfChange
	if err := proto.Unmarshal(entry.GetData(), &change); err != nil {
		return err
	}
	id := change.GetNodeId()
	if change.GetType() == raftpb.ConfChangeRemoveNode {
		delete(m.known, id)
		m.removed[id] = true
		return nil
	}
	member := &swarmv1.RaftMember{}
	if err := proto.Unmarshal(change.GetContext(), member); err != nil {
		return err
	}
	if !m.removed[id] {
		m.known[id] = member
	}
	return nil
}
