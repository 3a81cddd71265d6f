package raft

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// elapsed returns the virtual time of 6400 transactions by concurrent writers, with a disk that
// takes a millisecond for each sync and processors that take no time.
func elapsed(t *testing.T, writers int) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		d := &memoryDisk{sync: func() { time.Sleep(time.Millisecond) }}
		s, stop := leadAlone(t, &swarmv1.RaftMember{RaftId: 1, NodeId: "alone"}, d)
		defer stop()
		began := time.Now()
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				for i := range 6400 / writers {
					if err := put(t.Context(), s, fmt.Sprint(w, "-", i)); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
		took = time.Since(began)
	})
	return took
}

func TestWrite_concurrentWritersShareSyncs(t *testing.T) {
	one, many := elapsed(t, 1), elapsed(t, 64)
	t.Logf("6400 transactions take one writer %v, 64 writers %v: %.1f times as fast", one, many, float64(one)/float64(many))
	if many*20 > one {
		t.Errorf("64 writers are only %.1f times as fast as one", float64(one)/float64(many))
	}
}
