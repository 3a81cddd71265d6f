package volumecontroller_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func (e *engines) RenewStandby(ctx context.Context, s *localvolume.Standby, home string) (cost localvolume.RoundCost, _ error) {
	contents := map[string]string{}
	var failure error
	err := e.on(home, func(d *disk) {
		for name, token := range s.Tokens {
			if contents[name] = d.volumes[name]; d.tokens[name] != token {
				failure = errors.New("it has vanished")
			}
		}
	})
	if err := errors.Join(err, failure, backoff.Sleep(ctx, copyTime)); err != nil {
		return cost, err
	}
	err = e.on(s.Node.ID, func(d *disk) {
		if d.free == 0 {
			failure = errors.New("the disk is full")
		} else {
			d.standbys[s.ID] = contents
		}
	})
	if err := errors.Join(err, failure); err != nil {
		return cost, &localvolume.TargetError{Err: err}
	}
	return cost, nil
}

func (e *engines) InstallStandby(_ context.Context, s *localvolume.Standby, asOlder bool) (time.Time, error) {
	defer e.changed.Notify()
	return s.Time, e.on(s.Node.ID, func(d *disk) {
		for name := range s.Tokens {
			content := d.standbys[s.ID][name]
			if asOlder {
				name += ".older"
			}
			d.volumes[name] = content
		}
	})
}

func (e *engines) RemoveStandby(_ context.Context, s *localvolume.Standby) error {
	return e.on(s.Node.ID, func(d *disk) { delete(d.standbys, s.ID) })
}

func (e *engines) ReadLeases(_ context.Context, node string) error { return e.on(node, func(*disk) {}) }

func withStandby() option { return labeled(skeplabel.Standby, "1m") }

// wantStandbys lets some time pass, and checks the content of the volume data in all standbys, such as "n2 rows".
func (s *swarm) wantStandbys(after time.Duration, want ...string) {
	s.Helper()
	s.pass(after)
	var got []string
	for _, node := range []string{"n1", "n2", "n3"} {
		s.engines.change(node, func(d *disk) {
			for _, contents := range d.standbys {
				got = append(got, node+" "+contents["data"])
			}
		})
	}
	if !slices.Equal(got, want) {
		s.Fatalf("the standbys are %q, want %q; %s", got, want, s.standbyWarning())
	}
}

func (s *swarm) standbyWarning() string {
	return volumes.StandbyStatus(s.store.View(), time.Now())["data"].Warning()
}

func (s *swarm) failOver() error {
	_, err := volumeapi.New(s.store, s.engines, nil).FailOver(s.Context(), &skepv1.FailOverRequest{Volume: "data"})
	return err
}

func TestStandby_becomesCurrentOnlyAtTheUsersWord(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", mounting("wal"), withStandby())
		s.fill("n1", "wal", "log")
		s.fill("n1", "data", "more rows")
		s.wantStandbys(0, "n2 rows")
		s.wantStandbys(time.Minute, "n2 more rows")
		if err := s.failOver(); err == nil || !strings.Contains(err.Error(), "move the data instead") {
			s.Fatalf("failover beside a running writer: %v", err)
		}
		s.setUp("n1", false)
		s.pass(5 * time.Minute)
		s.wantWaiting("db", "continue on n2 with the data of 2000-01-01 00:01:0", "skep volume failover data")
		if err := s.failOver(); err != nil || s.content("n2", "wal") != "log" {
			s.Fatalf("failover: %v; wal has %q", err, s.content("n2", "wal"))
		}
		s.setUp("n1", true)
		s.wantRunning("db", "n2")
		s.wantStandbys(0, "n3 more rows")
		if c := s.record("data").CopyOn("n1"); c == nil || c.Origin != localvolume.Abandoned {
			s.Errorf("the former home is %+v", c)
		}
	})
}

func TestStandby_isOfferedOnlyForItsOwnVolumes(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", withStandby())
		s.deploy("reports", mounting("output", "data:ro"))
		s.wantRunning("reports", "n1")
		s.setUp("n1", false)
		s.wantWaiting("reports")
		if got := s.wanted("reports")[0].GetStatus().GetErr(); !strings.HasSuffix(got, "skep volume give-up output") {
			s.Errorf("it %s", got)
		}
	})
}

func TestStandby_keepsItsOtherVolumesIfOneIsGivenUp(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "cache", "pages")
		s.database("n1", mounting("cache"), withStandby())
		s.setUp("n1", false)
		s.wantWaiting("db")
		s.do(func(tx *store.Tx) error { return volumes.GiveUp(tx, "cache", time.Now()) })
		s.wantWaiting("db", "skep volume failover data")
		if err := s.failOver(); err != nil || s.content("n2", "cache.older") != "pages" {
			s.Fatalf("failover: %v; the older copy has %q", err, s.content("n2", "cache.older"))
		}
		s.wantRunning("db", "n2")
		if !volumes.IsNeeded(s.store.View(), "n2", localvolume.OlderName("cache", time.Now())) {
			s.Error("a prune would remove the older copy")
		}
	})
}

func TestStandby_changesItsNodeOnlyWhenStale(t *testing.T) {
	for why, fail := range map[string]func(*swarm, bool){
		"n2 is down":       func(s *swarm, fails bool) { s.setUp("n2", !fails) },
		"the disk is full": func(s *swarm, _ bool) { s.engines.change("n2", func(d *disk) { d.free = 0 }) },
	} {
		inSwarm(t, func(s *swarm) {
			s.database("n1", withStandby())
			fail(s, true)
			s.wantStandbys(2*time.Minute, "n2 rows")
			if got := s.standbyWarning(); !strings.Contains(got, why) {
				s.Errorf("the warning is %q, want %q", got, why)
			}
			s.pass(time.Minute)
			fail(s, false)
			s.wantStandbys(settleTime, "n3 rows")
		})
	}
}

func TestStandby_outlivesTheLossOfItsData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", mounting("archive"), withStandby())
		s.engines.change("n1", func(d *disk) { d.remove("data") })
		s.wantStandbys(5*time.Minute, "n2 rows")
		if got := s.standbyWarning(); !strings.Contains(got, "stale") {
			s.Errorf("the warning is %q", got)
		}
		s.remove("db")
		s.wantStandbys(settleTime, "n2 rows")
		s.do(func(tx *store.Tx) error { return volumes.GiveUp(tx, "data", time.Now()) })
		s.wantStandbys(settleTime)
		if got := s.content("n2", "data.older"); got != "rows" {
			s.Errorf("the older copy has %q", got)
		}
	})
}

func TestStandby_followsMovesAndItsLabel(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", withStandby())
		for _, nodes := range [][2]string{{"n3", "n2"}, {"n2", "n3"}} {
			if err := s.startMove(volumes.MoveRequest{Volume: "data", To: nodes[0]}); err != nil {
				s.Fatal(err)
			}
			s.wantStandbys(2*settleTime, nodes[1]+" rows")
		}
		s.deploy("db", mounting("data"))
		s.wantStandbys(settleTime)
		s.deploy("db", mounting("data"), withStandby(), constrained("node.hostname==n2"))
		s.wantStandbys(settleTime)
		if got := s.standbyWarning(); !strings.Contains(got, "constraints") || s.content("n2", "data.older") != "" {
			s.Errorf("the warning is %q, or a move has left an older copy of the standby", got)
		}
	})
}

func TestMove_stopsTheWriterOnlyWhenTheTargetIsPrepared(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.engines.change("n2", func(d *disk) { d.lacksImage = true })
		s.engines.change("n1", func(d *disk) { d.livePassTime = copyTime })
		writer := s.wanted("db")[0].GetId()
		for _, target := range []string{"n2", "n3"} {
			err := s.startMove(volumes.MoveRequest{Volume: "data", To: target})
			if s.pass(copyTime - time.Second); err != nil || s.wanted("db")[0].GetId() != writer {
				s.Fatalf("the move to %s has stopped the writer, or was refused: %v", target, err)
			}
		}
		s.fill("n1", "data", "last rows")
		if s.wantRunning("db", "n3"); s.content("n3", "data") != "last rows" {
			s.Errorf("the target has %q", s.content("n3", "data"))
		}
	})
}

func TestFailOver_leavesADrainPossibleAndNamesADrainedStandby(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", withStandby())
		s.wantStandbys(0, "n2 rows")
		if err := s.startMove(volumes.MoveRequest{Volume: "data", To: "n3"}); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n3")
		s.wantStandbys(time.Minute, "n2 rows")
		s.setAvailability("n2", swarmv1.NodeSpec_DRAIN)
		s.setUp("n3", false)
		s.wantWaiting("db", "usable for a failover", "--availability active n2")
		s.setAvailability("n2", swarmv1.NodeSpec_ACTIVE)
		if err := s.failOver(); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n2")
		s.setAvailability("n2", swarmv1.NodeSpec_DRAIN)
		s.wantRunning("db", "n1")
	})
}

func TestStandby_restsAsLongAsItWorksAndWaitsForNoImage(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n2", func(d *disk) { d.pullTime = time.Hour })
		s.database("n1", labeled(skeplabel.Standby, "1s"))
		rounds := map[int64]bool{}
		for end := time.Now().Add(20 * copyTime); time.Now().Before(end); time.Sleep(time.Second) {
			if standby := volumes.StandbyOf(s.store.View(), "data"); standby != nil {
				rounds[standby.Time.Unix()] = true
			}
		}
		if len(rounds) < 9 || len(rounds) > 11 {
			s.Errorf("there were %d rounds in the time of 20", len(rounds))
		}
	})
}
