package raft

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
)

// read waits until this member has applied everything that was committed when the read was made.
// The applier calls done once.
type read struct {
	index uint64
	done  func(error)
}

// reads batches read requests (raft's ReadIndex). Reads that arrive while a request is in flight
// share the next one.
type reads struct {
	waiting   []*read
	inFlight  []*read // covered by the request in flight
	requestID uint64  // ID of that request; starts at a random number, so that a response to an earlier process doesn't match
	sentAt    uint64  // tick at which it was sent
	failed    []*read
}

func (r *reads) add(x *read) { r.waiting = append(r.waiting, x) }

// send sends the next request, if none is in flight.
func (r *reads) send(c *core) {
	if len(r.inFlight) > 0 || len(r.waiting) == 0 || c.leader() == 0 {
		return
	}
	r.inFlight, r.waiting = r.waiting, nil
	r.requestID++
	r.sentAt = c.ticks
	c.raw.ReadIndex(binary.BigEndian.AppendUint64(nil, r.requestID))
}

// tick repeats a request that got no response, as happens when the leader changes, and fails all
// reads while there is no leader.
func (r *reads) tick(c *core) {
	if len(r.inFlight) > 0 && c.ticks-r.sentAt >= uint64(c.election)/2 {
		r.waiting, r.inFlight = append(r.inFlight, r.waiting...), nil
	}
	if c.leaderless() {
		r.failed, r.waiting = append(r.failed, r.waiting...), nil
	}
}

func (r *reads) receive(states []raft.ReadState, out *output) {
	for _, s := range states {
		if len(s.RequestCtx) != 8 || binary.BigEndian.Uint64(s.RequestCtx) != r.requestID || len(r.inFlight) == 0 {
			continue
		}
		for _, x := range r.inFlight {
			x.index = s.Index
		}
		out.work = append(out.work, applyWork{reads: r.inFlight})
		r.inFlight = nil
	}
}

func (r *reads) emitFailed(out *output) {
	if len(r.failed) > 0 {
		out.work = append(out.work, applyWork{failedReads: r.failed, readErr: ErrNoLeader})
		r.failed = nil
	}
}

func (r *reads) takeAll() []*read {
	all := slices.Concat(r.inFlight, r.waiting, r.failed)
	r.inFlight, r.waiting, r.failed = nil, nil, nil
	return all
}
