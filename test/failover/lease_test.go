//go:build linux

package failover_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// maxPause is longer than a freeze on a busy machine, and much shorter than a closed fence during site.pastLease.
const maxPause = 15 * time.Second

// checkUndisturbed checks that one session with the database is served during and after disturb, and nothing is lost.
func (s *site) checkUndisturbed(disturb func()) {
	s.t.Helper()
	session := s.openSession()
	began := time.Now()
	disturb()
	must(s.t, session.Await(s.ctx, 50))
	pause := session.Outage(began)
	s.t.Logf("the longest pause has lasted %s", pause)
	if pause > maxPause {
		s.t.Errorf("that is more than %s", maxPause)
	}
	s.checkData(s.Home, time.Now())
}

func TestLease_restartsOfSkepStopNothing(t *testing.T) {
	longtest.Only(t)
	withEachLease(t, func(t *testing.T, s *site) {
		s.checkUndisturbed(func() {
			for _, n := range s.Nodes {
				must(t, n.Start(s.ctx))
				s.awaitReady()
			}
			time.Sleep(s.pastLease)
		})
	})
}

func TestLease_aLostMajorityStopsNothingWhileTheStandbyIsInReach(t *testing.T) {
	longtest.Only(t)
	withEachLease(t, func(t *testing.T, s *site) {
		s.checkUndisturbed(func() {
			// Two of three managers would be a majority, so the port of the managers is closed between them.
			end := all(s.cut(s.Third), s.drop(s.Standby, "tcp dport 2377", "tcp sport 2377"))
			time.Sleep(s.pastLease)
			if labtest.Get(s.Home.API.DaemonHost(), "/nodes", nil) == nil {
				t.Error("the managers still have a leader")
			}
			end()
			s.awaitReady()
		})
	})
}

func TestLease_aFencedHomeThatWasNotReplacedGoesOn(t *testing.T) {
	longtest.Only(t)
	withEachLease(t, func(t *testing.T, s *site) {
		session := s.openSession()
		began := time.Now()
		end := all(s.cut(s.Home), s.cut(s.Standby))
		labtest.Eventually(t, waitLimit, func() error {
			if session.Outage(began) < maxPause {
				return errors.New("the home still serves")
			}
			return nil
		})
		end()
		must(t, session.Await(s.ctx, 10))
		s.checkData(s.Home, time.Now())
		s.awaitReady()
	})
}

func TestLease_endsWithItsFencesWhenAutoIsRemoved(t *testing.T) {
	longtest.Only(t)
	withEachLease(t, func(t *testing.T, s *site) {
		s.checkUndisturbed(func() {
			s.awaitFences(2)
			must(t, s.Deploy(s.ctx, "manual"))
			s.awaitFences(0)
			end := s.cut(s.Home)
			time.Sleep(s.pastLease)
			end()
		})
	})
}
