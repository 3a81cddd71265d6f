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

// maxReadRequests is how many requests may be in flight. With one, a read would usually wait for two round trips.
const maxReadRequests = 4

// reads batches read requests (raft's ReadIndex). Reads that arrive while no further request may be sent share the
// next one.
type reads struct {
	waiting   []*read
	inFlight  []readRequest // oldest first
	requestID uint64        // of the last request; starts at random, so that responses to an earlier process don't match
	failed    []*read
}

type readRequest struct {
	id     uint64
	sentAt uint64 // tick
	reads  []*read
}

func readsOf(requests []readRequest) (all []*read) {
	for _, request := range requests {
		all = append(all, request.reads...)
	}
	return all
}

func (r *reads) add(x *read) { r.waiting = append(r.waiting, x) }

// send sends the next request, if there is room for one.
func (r *reads) send(c *core) {
	if len(r.inFlight) == maxReadRequests || len(r.waiting) == 0 || c.leader() == 0 {
		return
	}
	r.requestID++
	r.inFlight, r.waiting = append(r.inFlight, readRequest{r.requestID, c.ticks, r.waiting}), nil
	c.raw.ReadIndex(binary.BigEndian.AppendUint64(nil, r.requestID))
}

// tick repeats requests that got no response, as happens when the leader changes, and fails all
// reads while there is no leader.
func (r *reads) tick(c *core) {
	for len(r.inFlight) > 0 && c.ticks-r.inFlight[0].sentAt >= uint64(c.election)/2 {
		r.waiting, r.inFlight = append(r.waiting, r.inFlight[0].reads...), r.inFlight[1:]
	}
	if c.leaderless() {
		r.failed, r.waiting = append(r.failed, r.waiting...), nil
	}
}

// receive passes on the reads that have been answered. A response also answers those of earlier requests, but never
// those of later ones: they must see later commits.
func (r *reads) receive(states []raft.ReadState, out *output) {
	for _, s := range states {
		if len(s.RequestCtx) != 8 {
			continue
		}
		id := binary.BigEndian.Uint64(s.RequestCtx)
		i := slices.IndexFunc(r.inFlight, func(request readRequest) bool { return request.id == id })
		if i < 0 {
			continue
		}
		answered := readsOf(r.inFlight[:i+1])
		for _, x := range answered {
			x.index = s.Index
		}
		out.work = append(out.work, applyWork{reads: answered})
		r.inFlight = slices.Delete(r.inFlight, 0, i+1)
	}
}

func (r *reads) emitFailed(out *output) {
	if len(r.failed) > 0 {
		out.work = append(out.work, applyWork{failedReads: r.failed, readErr: ErrNoLeader})
		r.failed = nil
	}
}

func (r *reads) takeAll() []*read {
	all := slices.Concat(readsOf(r.inFlight), r.waiting, r.failed)
	r.inFlight, r.waiting, r.failed = nil, nil, nil
	return all
}
