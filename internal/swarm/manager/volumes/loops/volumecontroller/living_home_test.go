package volumecontroller_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// This file tests the failovers from a home that is still up.

func (s *swarm) breakDisk() {
	id := records.LeaseOf(s.store.View(), "data").ID
	s.describeAs("n1", func(d *swarmv1.NodeDescription) {
		d.Engine.Plugins = append(d.Engine.Plugins, extension.BrokenDiskPlugin(id))
	})
}

// wantFailover checks that the database runs on n2 with some content, and returns the record of its one failover.
func (s *swarm) wantFailover(cause localvolume.FailoverCause, content string) *localvolume.Failover {
	s.Helper()
	s.wantRunning("db", "n2")
	s.wantContent("n2", "data", content)
	all := records.Failovers(s.store.View())
	if len(all) != 1 || all[0].Cause != cause {
		s.Fatalf("the failovers are %+v, want one with the cause %q", all, cause)
	}
	return all[0]
}

func TestBrokenDisk_causesAFailoverWithALastSyncIfThatWorks(t *testing.T) {
	for content, isReadable := range map[string]bool{latest: true, ofStandby: false} {
		inSwarm(t, func(s *swarm) {
			s.leasedDatabase()
			s.fill("n1", "data", latest)
			s.engines.change("n1", func(d *disk) { d.failsRounds = !isReadable })
			s.breakDisk()
			s.pass(10 * time.Second)
			f := s.wantFailover(localvolume.BrokenDisk, content)
			if c := s.record("data").CopyOn("n1"); f.IsLossless || c == nil || c.Origin != localvolume.Abandoned {
				s.Errorf("the copy on the broken disk is %+v, and the failover %+v", c, f)
			}
		})
	}
}

func TestBrokenDisk_letsNoWriterStartUntilTheOldOneHasStoppedOrIsFenced(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.stuck = true
		s.breakDisk()
		s.wantHome(localvolume.LeaseTime, "n1")
		if tasksite.LeasesFor(s.store.View(), "n1").GetHeld()[0].GetValid() {
			s.Error("the managers still renew the lease")
		}
		s.wantHome(30*time.Second, "n2")
	})
}

func TestBrokenDisk_stopsNothingWhileTheStandbyCannotTakeOver(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		writer := s.wanted("db")[0].GetId()
		s.setUp("n2", false)
		s.breakDisk()
		s.wantHome(time.Minute, "n1")
		if s.wanted("db")[0].GetId() != writer {
			s.Error("the writer was stopped")
		}
	})
}

func (s *swarm) setStalled(isStalled bool) {
	plugin := extension.StalledLeasePlugin(records.LeaseOf(s.store.View(), "data").ID)
	s.describeAs("n1", func(d *swarmv1.NodeDescription) {
		d.Engine.Plugins = slices.DeleteFunc(d.Engine.Plugins, func(p *swarmv1.PluginDescription) bool { return proto.Equal(p, plugin) })
		if isStalled {
			d.Engine.Plugins = append(d.Engine.Plugins, plugin)
		}
	})
}

func TestStalledLease_failsOverAfterTheWaitUnlessTheEngineReturns(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.stuck = true
		s.setStalled(true)
		s.wantHome(40*time.Second, "n1")
		if tasksite.LeasesFor(s.store.View(), "n1").GetHeld()[0].GetValid() {
			s.Error("the managers still renew the lease")
		}
		s.setStalled(false)
		s.wantHome(2*time.Minute, "n1")
		s.setStalled(true)
		s.wantHome(localvolume.LeaseTime, "n1")
		s.wantHome(10*time.Second, "n2")
		s.wantFailover(localvolume.NoEngine, ofStandby) // although n1 has not reported the end of its task
	})
}

func TestUnsteadyHome_handsOverAtItsNextContactAndLosesNothing(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n1", false)
		s.pass(40 * time.Second)
		s.setUp("n1", true)
		s.wantHome(5*time.Second, "n1")
		s.setUp("n1", false)
		s.fill("n1", "data", latest)
		s.wantHome(40*time.Second, "n1")
		s.setUp("n1", true)
		if f := s.wantFailover(localvolume.UnsteadyNetwork, latest); !f.IsLossless || len(f.Volumes()) > 0 {
			s.Errorf("the failover is %+v", f)
		}
	})
}

func TestUnsteadyHome_thatStaysAwayIsReplacedOnlyAfterItsWholeLease(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n1", false)
		s.pass(45 * time.Second)
		s.setUp("n1", true)
		s.pass(5 * time.Second)
		s.setUp("n1", false)
		s.wantHome(localvolume.LeaseTime, "n1")
		s.wantHome(15*time.Second, "n2")
	})
}

func TestFailOver_fromALivingHomeStopsItAndLosesNothing(t *testing.T) {
	for _, hasLease := range []bool{true, false} {
		inSwarm(t, func(s *swarm) {
			if hasLease {
				s.leasedDatabase()
			} else {
				s.database("n1", withStandby())
			}
			s.fill("n1", "data", latest)
			if err := s.result(begin(s.failOver)); err != nil {
				s.Fatal(err)
			}
			if f := s.wantFailover(localvolume.UserRequest, latest); !f.IsLossless {
				s.Errorf("the failover is %+v", f)
			}
		})
	}
}

func TestFailOver_isUndoneIfALivingHomeWithoutALeaseDoesNotStop(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", withStandby())
		s.stuck = true
		failing := begin(s.failOver)
		s.pass(5 * time.Minute)
		s.wantError(s.result(failing), "switch n1 off")
		s.stuck = false
		s.wantRunning("db", "n1")
	})
}
