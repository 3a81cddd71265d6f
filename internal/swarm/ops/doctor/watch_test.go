package doctor_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// watch runs the machine's Doctor until the test ends.
func (m *machine) watch() {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx) })
	m.swarm.t.Cleanup(func() {
		stop()
		running.Wait()
	})
}

func (m *machine) wantFaulty(when string, peers ...string) {
	m.swarm.t.Helper()
	var got []string
	for _, p := range m.Paths() {
		if p.Faulty {
			got = append(got, p.Peer)
		}
	}
	if !slices.Equal(got, peers) {
		m.swarm.t.Errorf("%s, the paths to %v are faulty, want %v", when, got, peers)
	}
}

func TestRun_reportsAPathThatFailsTwiceInARow(t *testing.T) {
	inSwarm(t, 3, 1, func(s *swarm) {
		n1, closed := s.n(1), &s.n(3).tunnelClosed
		n1.watch()
		closed.Store(true)
		time.Sleep(15 * time.Second)
		s.examine()
		n1.wantFaulty("after one survey and an examination")

		closed.Store(false)
		time.Sleep(10 * time.Second)
		closed.Store(true)
		time.Sleep(10 * time.Second)
		n1.wantFaulty("after two outages with a break")
		time.Sleep(15 * time.Second)
		n1.wantFaulty("after two surveys", "n3")

		closed.Store(false)
		time.Sleep(15 * time.Second)
		n1.wantFaulty("after the repair")
	})
}

func TestExamine_clearsARepairedPathAtOnce(t *testing.T) {
	inSwarm(t, 2, 1, func(s *swarm) {
		s.n(1).watch()
		s.n(2).tunnelClosed.Store(true)
		time.Sleep(26 * time.Second)
		s.n(1).wantFaulty("before", "n2")
		s.n(2).tunnelClosed.Store(false)
		s.examine()
		s.n(1).wantFaulty("afterwards")
	})
}

func TestRun_sendsFewPacketsOnHealthyPaths(t *testing.T) {
	inSwarm(t, 30, 3, func(s *swarm) {
		worker := s.n(30)
		worker.watch()
		time.Sleep(65 * time.Second) // six surveys
		paths := worker.Paths()
		unanswered := slices.ContainsFunc(paths, func(p doctor.WatchedPath) bool { return p.Answered == 0 })
		if len(paths) != 8+3 || unanswered {
			t.Errorf("got %+v", paths)
		}
		if packets, connections := s.packets.Load(), s.connections.Load(); packets != 6*8*12 || connections != 6*3 {
			t.Errorf("%d packets and %d connections in a minute", packets, connections)
		}
	})
}
