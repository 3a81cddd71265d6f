package networkdb

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// maxMessage is the approximate size of a message in bytes. A stream that waits for its node holds three encoded
// messages, and all streams of a busy manager may wait at once.
const maxMessage = 60 << 10

// packer encodes messages one at a time. It reuses the memory of their entries, which would otherwise be a
// quarter of a busy manager's garbage. The zero value is ready for use.
type packer struct {
	wire []byte
}

// pack returns the messages with some updates, at least one. Each is valid until the next one is requested.
func (p *packer) pack(updates []update, left []string, limit int) iter.Seq[*skepv1.FollowResponse] {
	return func(yield func(*skepv1.FollowResponse) bool) {
		messages := split(updates, limit)
		for i, m := range messages {
			response := &skepv1.FollowResponse{Networks: p.encode(m), More: i < len(messages)-1}
			if i == 0 {
				response.Left = left
			}
			if !yield(response) {
				return
			}
		}
	}
}

// encode adds the entries to the parts of a message. Entries are encoded once for all nodes: concatenated protobuf
// messages are merged when they are decoded, and unknown fields are sent unchanged.
func (p *packer) encode(m *message) []*skepv1.NetworkUpdate {
	p.wire = slices.Grow(p.wire[:0], m.size)
	updates := make([]*skepv1.NetworkUpdate, len(m.parts))
	for i, part := range m.parts {
		start := len(p.wire)
		for _, e := range part.entries {
			p.wire = append(p.wire, e...)
		}
		part.header.ProtoReflect().SetUnknown(p.wire[start:])
		updates[i] = part.header
	}
	return updates
}

// message is the content of one response.
type message struct {
	parts []part
	size  int // in bytes
}

// part is what one message has of an update.
type part struct {
	header  *skepv1.NetworkUpdate
	entries []string
}

// split divides updates into messages, at least one. Only the last part of an update has its version, so a node that
// misses a part requests the update again.
//
// All complete updates start in the first message. After it, a node has no versions left from another manager.
func split(updates []update, limit int) []*message {
	first := &message{}
	messages := []*message{first}
	withRoom := func() *message {
		if messages[len(messages)-1].size >= limit {
			messages = append(messages, &message{})
		}
		return messages[len(messages)-1]
	}
	for _, u := range updates {
		header := &skepv1.NetworkUpdate{Id: u.id, Complete: u.complete, Settings: u.settings}
		m := withRoom()
		if u.complete && m != first {
			first.parts = append(first.parts, part{header: &skepv1.NetworkUpdate{Id: u.id, Complete: true}})
			header.Complete = false
		}
		rest := m.add(header, u.changed, limit)
		for len(rest) > 0 {
			header = &skepv1.NetworkUpdate{Id: u.id}
			rest = withRoom().add(header, rest, limit)
		}
		header.Version = u.version
	}
	return messages
}

// add appends a part with entries until the message has reached the limit, and at least one. It returns the others.
func (m *message) add(header *skepv1.NetworkUpdate, entries []string, limit int) (rest []string) {
	m.size += proto.Size(header)
	n := 0
	for n < len(entries) && (n == 0 || m.size < limit) {
		m.size += len(entries[n])
		n++
	}
	m.parts = append(m.parts, part{header, entries[:n]})
	return entries[n:]
}
