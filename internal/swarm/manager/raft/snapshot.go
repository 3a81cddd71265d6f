package raft

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Field numbers of swarmv1.Snapshot.
const (
	versionField    = 1
	membershipField = 2
	storeField      = 3
)

// checkpoint is the replicated state at one index of the log. Creating one copies nothing; it is
// encoded, as a swarmv1.Snapshot, only when a snapshot is written or sent.
type checkpoint struct {
	index, term uint64
	config      *configuration
	store       view
}

// view is implemented by *store.View.
type view interface {
	io.WriterTo
	Size() int64
}

func (c *checkpoint) metadata() *raftpb.SnapshotMetadata {
	return &raftpb.SnapshotMetadata{Index: new(c.index), Term: new(c.term), ConfState: c.config.state}
}

// Size returns the number of bytes that WriteTo writes.
func (c *checkpoint) Size() int64 { return int64(len(c.head())) + c.store.Size() }

// head returns the encoded fields before the store's data: the members, and the size of the store.
func (c *checkpoint) head() []byte {
	membership, err := proto.Marshal(c.config.snapshot())
	if err != nil {
		panic(fmt.Sprintf("raft: the members were read from the log and cannot be encoded: %v", err))
	}
	b := protowire.AppendTag(nil, membershipField, protowire.BytesType)
	b = protowire.AppendBytes(b, membership)
	b = protowire.AppendTag(b, storeField, protowire.BytesType)
	return protowire.AppendVarint(b, uint64(c.store.Size()))
}

// WriteTo writes Size bytes. The content is the same each time, but the order of map entries may
// differ.
func (c *checkpoint) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(c.head())
	if err != nil {
		return int64(n), err
	}
	m, err := c.store.WriteTo(w)
	return int64(n) + m, err
}

// snapshotParts is a swarmv1.Snapshot whose store is not decoded.
type snapshotParts struct {
	membership *swarmv1.ClusterSnapshot
	store      [][]byte // one part, unless the message was concatenated from several
}

func (p *snapshotParts) reader() io.Reader {
	readers := make([]io.Reader, len(p.store))
	for i, b := range p.store {
		readers[i] = bytes.NewReader(b)
	}
	return io.MultiReader(readers...)
}

var errNoSnapshot = errors.New("not a snapshot of a swarm")

// splitSnapshot splits data without copying it.
func splitSnapshot(data []byte) (*snapshotParts, error) {
	parts := &snapshotParts{membership: &swarmv1.ClusterSnapshot{}}
	for len(data) > 0 {
		field, kind, n := protowire.ConsumeTag(data)
		if n < 0 {
			return nil, errNoSnapshot
		}
		data = data[n:]
		size := protowire.ConsumeFieldValue(field, kind, data)
		if size < 0 {
			return nil, errNoSnapshot
		}
		value := data[:size]
		data = data[size:]
		switch {
		case field == versionField && kind == protowire.VarintType:
			if version, _ := protowire.ConsumeVarint(value); version != uint64(swarmv1.Snapshot_V0) {
				return nil, fmt.Errorf("it has format %d, which this version of skep does not know: update skep", version)
			}
		case field == membershipField && kind == protowire.BytesType:
			b, _ := protowire.ConsumeBytes(value)
			if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(b, parts.membership); err != nil {
				return nil, fmt.Errorf("decode its members: %w", err)
			}
		case field == storeField && kind == protowire.BytesType:
			b, _ := protowire.ConsumeBytes(value)
			parts.store = append(parts.store, b)
		}
	}
	return parts, nil
}
