package volumecontroller_test

import (
	"sync/atomic"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// syncedEachSecond starts a database on n1 whose standby on n2 has the shortest interval, and is at rest.
func (s *swarm) syncedEachSecond() {
	s.leasedDatabase()
	s.setLabel(skeplabel.Standby, "1s")
	s.pass(20 * time.Second)
}

func (s *swarm) standbyStatus() *volumestatus.Standby {
	return datagroup.StandbyStatus(s.store.View(), time.Now())["data"]
}

func (s *swarm) copyingRounds() (rounds int) {
	s.engines.change("n1", func(d *disk) { rounds = d.rounds })
	return rounds
}

func TestShortInterval_copiesAndStoresNothingWhileNothingChanges(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.syncedEachSecond()
		var writes atomic.Int64
		s.onWrite.Store(new(func(*swarmv1.InternalRaftRequest) { writes.Add(1) }))
		before := s.copyingRounds()
		time.Sleep(5 * time.Minute)
		if copies := s.copyingRounds() - before; copies > 0 || writes.Load() > 0 {
			s.Errorf("there were %d copies and %d writes to the store", copies, writes.Load())
		}
		if status := s.standbyStatus(); status.Stale || time.Since(status.Time) > 11*time.Second || !s.showsFailover() {
			s.Errorf("the standby is %+v, and the obstacle %q", status, s.obstacle())
		}
		s.engines.change("n1", func(d *disk) { d.volumes["data"] = "new rows" })
		s.wantStandbys(2*copyTime+time.Second, "n2 new rows")
	})
}

func TestShortInterval_storesTheLastCheckOnceTheNextIsLate(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.syncedEachSecond()
		time.Sleep(5 * time.Minute)
		s.engines.change("n1", func(d *disk) { d.failsRounds = true })
		failed := time.Now()
		for range 100 {
			time.Sleep(time.Second)
			if claimed := s.standbyStatus().Time; claimed.After(failed) {
				s.Fatalf("the standby claims to have the writes of %s after its last sync", claimed.Sub(failed))
			}
		}
		if status := s.standbyStatus(); !status.Stale || failed.Sub(status.Time) > 2*copyTime+time.Second {
			s.Errorf("the rounds have failed since %s, and the standby is %+v", failed, status)
		}
	})
}

func TestShortInterval_failsOverFromAnUnchangedCopyUnderANewLeader(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.syncedEachSecond()
		time.Sleep(5 * time.Minute)
		s.resign()
		s.setUp("n1", false)
		lost := time.Now()
		s.lead()
		s.pass(20 * time.Second)
		if status := s.standbyStatus(); status.Stale || status.Time.After(lost) || lost.Sub(status.Time) > time.Second {
			s.Errorf("the home was lost at %s, and the standby is %+v", lost, status)
		}
		s.wantHome(localvolume.LeaseTime, "n2")
	})
}

func TestShortInterval_callsASlowRoundAFaultAndLetsItFinish(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.syncedEachSecond()
		id := records.StandbyOf(s.store.View(), "data").ID
		const slow = 4 * time.Minute
		s.engines.change("n1", func(d *disk) {
			d.volumes["data"] = "a large import"
			d.roundTime = slow
		})
		s.pass(slow / 2)
		s.wantLost("its sync takes too long")
		s.wantStandbys(slow/2+3*copyTime, "n2 a large import")
		if !s.showsFailover() || records.StandbyOf(s.store.View(), "data").ID != id {
			s.Errorf("the next round has not followed at once: %s", s.obstacle())
		}
	})
}

// write changes the data on n1 each second for some time. It adds a delay to each round.
func (s *swarm) write(length, delay time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(time.Second) {
		s.engines.change("n1", func(d *disk) {
			d.volumes["data"] = time.Now().String()
			d.roundTime = delay
		})
	}
}

func TestShortInterval_hasTheLossOfItsRoundsAndSaysThatItIsMissed(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		wantLoss := func(when string) {
			s.Helper()
			if got := s.takeover().UsualLoss; got != 3*copyTime { // a round, its rest, and the next round
				s.Errorf("%s, the loss is %s; the ages are %v", when, got, records.StandbyOf(s.store.View(), "data").Ages)
			}
		}
		s.syncedEachSecond()
		s.write(2*time.Minute, 0)
		wantLoss("while the data changes")
		if got := s.standbyWarning(); got != "the standby on n2 keeps missing its interval of 1s: it usually gets 15s old" {
			s.Errorf("the warning is %q", got)
		}
		s.pass(3 * time.Minute)
		wantLoss("at rest")
		if got := s.standbyWarning(); got != "" {
			s.Errorf("at rest, the warning is %q", got)
		}
		for range measuredRounds {
			s.resign()
			time.Sleep(30 * time.Second)
			s.lead()
			s.pass(2 * copyTime)
		}
		wantLoss("after some elections")
	})
}

// measuredRounds is enough rounds to replace all of localvolume.Standby.Ages.
const measuredRounds = 5

func TestShortInterval_isNotYetKeptJustAfterItWasAskedFor(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setLabel(skeplabel.Standby, "1s")
		s.wantNoFault(20 * time.Second)
	})
}

// The standby's node would forget for how long it has vouched if the copy got another ID without a round.
func TestShortInterval_keepsTheIDOfACopyWhoseCheckIsLate(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.syncedEachSecond()
		copyID := func() int64 { return tasksite.LeasesFor(s.store.View(), "n2").GetWitnessed()[0].GetCopyId() }
		before := copyID()
		s.setUp("n1", false)
		s.setUp("n2", false)
		s.pass(time.Minute)
		if records.StandbyOf(s.store.View(), "data").IsUnchanged || copyID() != before {
			s.Errorf("the standby is %+v", records.StandbyOf(s.store.View(), "data"))
		}
	})
}
