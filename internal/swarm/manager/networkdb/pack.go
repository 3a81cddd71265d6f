package networkdb

import (
	"slices"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// maxMessage is the approximate size of a message in bytes, below gRPC's default limit of 4 MiB.
const maxMessage = 1 << 20

// pack splits updates into messages, at least one. Only the last part of an update has its version,
// so a node that misses a part requests the update again.
//
// All complete updates start in the first message. After it, a node has no versions left from
// another manager.
//
// The messages are valid until the next call.
func (p *packer) pack(updates []update, left []string, limit int) []*skepv1.FollowResponse {
	*p = packer{limit: limit, all: []*skepv1.FollowResponse{{Left: left}}, wire: slices.Grow(p.wire[:0], wireSize(updates))}
	for _, u := range updates {
		part := &skepv1.NetworkUpdate{Id: u.id, Complete: u.complete, Settings: u.settings}
		rest := p.add(part, u.changed)
		for len(rest) > 0 {
			part = &skepv1.NetworkUpdate{Id: u.id}
			rest = p.add(part, rest)
		}
		part.Version = u.version
	}
	return p.all
}

func wireSize(updates []update) (size int) {
	for _, u := range updates {
		for _, e := range u.changed {
			size += len(e.wire)
		}
	}
	return size
}

// packer collects messages of limited size. It reuses the memory of their entries, which would otherwise be a
// quarter of a busy manager's garbage. The zero value is ready for use.
type packer struct {
	limit int
	all   []*skepv1.FollowResponse
	size  int    // of the last message
	wire  []byte // the entries of all messages
}

// add appends a part to the last message, or to a new one if that is full. It includes at least one
// entry, and returns the entries that didn't fit.
func (p *packer) add(part *skepv1.NetworkUpdate, entries []*entry) (rest []*entry) {
	if p.size >= p.limit {
		p.all, p.size = append(p.all, &skepv1.FollowResponse{}), 0
	}
	first, last := p.all[0], p.all[len(p.all)-1]
	if part.GetComplete() && first != last {
		first.Networks = append(first.Networks, &skepv1.NetworkUpdate{Id: part.GetId(), Complete: true})
		part.Complete = false
	}
	last.Networks = append(last.Networks, part)
	p.size += proto.Size(part)
	n, size := 0, 0
	for n < len(entries) && (n == 0 || p.size+size+len(entries[n].wire) <= p.limit) {
		size += len(entries[n].wire)
		n++
	}
	// Entries are encoded once for all nodes: concatenated protobuf messages are merged when they
	// are decoded, and unknown fields are sent unchanged.
	for _, e := range entries[:n] {
		p.wire = append(p.wire, e.wire...)
	}
	part.ProtoReflect().SetUnknown(p.wire[len(p.wire)-size:])
	if p.size += size; n < len(entries) {
		p.size = p.limit
	}
	return entries[n:]
}
