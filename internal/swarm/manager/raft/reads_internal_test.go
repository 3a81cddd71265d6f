package raft

import (
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3"
)

func TestReads_areAnsweredOnlyByRequestsThatWereSentAfterThem(t *testing.T) {
	first, second, third := &read{}, &read{}, &read{}
	r := reads{inFlight: []readRequest{{id: 1, reads: []*read{first}}, {id: 2, reads: []*read{second}}, {id: 3, reads: []*read{third}}}}
	var out output
	r.receive([]raft.ReadState{
		{Index: 5, RequestCtx: binary.BigEndian.AppendUint64(nil, 99)}, // of an earlier process
		{Index: 20, RequestCtx: binary.BigEndian.AppendUint64(nil, 2)},
		{Index: 10, RequestCtx: binary.BigEndian.AppendUint64(nil, 1)},
	}, &out)
	if len(out.work) != 1 || len(out.work[0].reads) != 2 || first.index != 20 || second.index != 20 {
		t.Errorf("got the work %+v with the indexes %d and %d, want two reads at 20", out.work, first.index, second.index)
	}
	if left := r.takeAll(); len(left) != 1 || left[0] != third {
		t.Errorf("the reads %v still wait, want the third", left)
	}
}
