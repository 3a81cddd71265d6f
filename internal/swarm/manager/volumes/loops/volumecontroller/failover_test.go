package volumecontroller_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// leasedDatabase starts a database on n1 that would fail over to n2.
func (s *swarm) leasedDatabase() {
	s.Helper()
	s.database("n1", withStandby(), func(spec *swarmv1.ServiceSpec) {
		spec.Annotations.Labels[skeplabel.Failover] = skeplabel.FailoverAuto
	})
	s.wantStandbys(10*time.Second, "n2 rows")
	if !s.showsFailover() {
		s.Fatalf("it would not fail over: %v", s.forecast("db").Sentences())
	}
}

// showsFailover reports whether the list of volumes says "failover auto" for the volume data.
func (s *swarm) showsFailover() bool {
	view := s.store.View()
	standbys := datagroup.StandbyStatus(view, time.Now())
	datagroup.MarkFailovers(view, standbys, s.forecasts())
	return standbys["data"].FailsOver
}

// obstacle returns why the standby of the volume data would not take over by itself, or "".
func (s *swarm) obstacle() string {
	if o := failover.CheckTakeovers(s.store.View(), time.Now()).Of("data").Obstacle; o != nil {
		return o.Reason
	}
	return ""
}

func (s *swarm) announceShutdown(node string) {
	s.changeNode(node, func(n *swarmv1.Node) {
		n.Description = proto.CloneOf(n.GetDescription())
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, extension.ShutdownMoving.Plugin())
	})
}

func (s *swarm) wantHome(after time.Duration, node string) {
	s.Helper()
	s.pass(after)
	if got := s.record("data").Node.ID; got != node {
		s.Fatalf("the home is %s, want %s; the lease is %+v", got, node, records.LeaseOf(s.store.View(), "data"))
	}
}

func TestAutomaticFailover_waitsForTheLeaseAndReportsTheOldCopyUntilItIsGone(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n1", false)
		lost := time.Now()
		s.wantWaiting("db", "skep continues on n2 by itself")
		if err := s.failOver(); err == nil || !strings.Contains(err.Error(), "until its lease has expired") {
			s.Fatalf("a user's failover during the lease: %v", err)
		}
		s.wantHome(localvolume.LeaseTime-time.Since(lost), "n1")
		s.wantHome(10*time.Second, "n2")
		s.setUp("n1", true)
		s.wantRunning("db", "n2")
		s.wantStandbys(10*time.Second, "n3 rows")
		if f := records.Failovers(s.store.View())[0]; !f.IsAutomatic || records.LostCopies(s.store.View(), f)["data"].Place != "data" {
			s.Fatalf("the record is %+v", f)
		}
		s.engines.change("n1", func(d *disk) { d.remove("data") })
		s.pass(10 * time.Second)
		if f := records.Failovers(s.store.View())[0]; len(records.LostCopies(s.store.View(), f)) > 0 {
			s.Errorf("after the copy's removal, the record is %+v", f)
		}
	})
}

func TestAutomaticFailover_beginsItsWaitAgainAfterAReturnThatHasLasted(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		for range 3 {
			s.setUp("n1", false)
			s.wantHome(localvolume.LeaseTime, "n1")
			s.setUp("n1", true)
			s.pass(6 * time.Minute)
		}
		s.wantRunning("db", "n1")
	})
}

func TestAutomaticFailover_leavesAStaleCopyToTheUser(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n1", false)
		s.setUp("n2", false) // it is with n1, and vouches for it
		s.pass(5 * time.Minute)
		id := records.LeaseOf(s.store.View(), "data").ID
		s.engines.change("n2", func(d *disk) { d.vouched = map[string]time.Duration{id: 5 * time.Minute} })
		s.setUp("n2", true)
		s.wantHome(2*time.Minute, "n1")
		s.wantWaiting("db", "the copy was stale", "skep volume failover data")
		if err := s.failOver(); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n2")
	})
}

func TestAutomaticFailover_countsNoTimeInWhichNobodyRenewedTheLease(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.resign() // the whole rack loses its power, and the home does not return
		time.Sleep(time.Hour)
		s.setUp("n1", false)
		s.lead()
		s.wantHome(localvolume.LeaseTime, "n1")
		s.wantHome(15*time.Second, "n2")
	})
}

func TestAutomaticFailover_addsUpTheLagThatEachLeaderHasCounted(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.engines.change("n1", func(d *disk) { d.failsRounds = true })
		for range 4 {
			s.pass(time.Minute)
			s.resign()
			s.lead()
		}
		s.setUp("n1", false)
		s.wantHome(2*time.Minute, "n1")
		s.wantWaiting("db", "the copy was stale")
	})
}

func TestLease_isNotGivenIfOneDeathWouldEndTheMajority(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n3", false)
		s.changeNode("n2", func(n *swarmv1.Node) {
			n.Role = swarmv1.NodeRole_MANAGER
			n.Spec = &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_MANAGER}
		})
		s.pass(time.Second)
		if why := s.obstacle(); !strings.Contains(why, "no majority without n2") {
			s.Errorf("the obstacle is %q", why)
		}
		if answer := tasksite.LeasesFor(s.store.View(), "n1"); len(answer.GetHeld()) > 0 || len(answer.GetFreeTaskIds()) != 1 {
			s.Errorf("the home is told %v", answer)
		}
		s.setUp("n3", true)
		s.wantStandbys(20*time.Second, "n3 rows")
	})
}

func TestPlannedStop_takesTheLastWritesToTheStandbyAtAnySize(t *testing.T) {
	for name, stop := range map[string]func(*swarm){
		"shutdown": func(s *swarm) { s.announceShutdown("n1") },
		"drain":    func(s *swarm) { s.setAvailability("n1", swarmv1.NodeSpec_DRAIN) },
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.leasedDatabase()
				s.stuck = true
				stop(s)
				s.pass(20 * time.Second)
				last := strings.Repeat("x", 2*moveLimit)
				s.fill("n1", "data", last)
				s.stuck = false
				s.wantRunning("db", "n2")
				if s.content("n2", "data") != last || len(records.Failovers(s.store.View())) > 0 {
					s.Errorf("n2 has %q", s.content("n2", "data"))
				}
			})
		})
	}
}

func TestPlannedStop_thatCannotMoveTheDataCausesNoFailover(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n2", false)
		s.announceShutdown("n1")
		s.wantHome(10*time.Second, "n1")
		s.setUp("n1", false)
		s.setUp("n2", true)
		s.wantHome(2*time.Minute, "n1")
		s.wantWaiting("db", "n1 was shut down with its data")
	})
}

// restoreData replaces the data on n1, as a restore or an import does.
func (s *swarm) restoreData() {
	s.fill("n1", "data", "restored")
	s.use("data", "n1")
}

func TestAutomaticFailover_doesNotUndoARestore(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.restoreData()
		if s.showsFailover() {
			s.Error("the copy of the replaced data is shown as ready for a failover")
		}
		s.setUp("n1", false)
		s.wantHome(2*time.Minute, "n1")
		s.wantWaiting("db", "does not fail over by itself: the copy is from before", "this undoes the last restore or import")
	})
}

func TestAutomaticFailover_isReadyAgainJustAfterARestore(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.restoreData()
		s.wantStandbys(10*time.Second, "n2 restored")
		s.setUp("n1", false)
		s.wantHome(2*time.Minute, "n2")
		s.wantContent("n2", "data", "restored")
	})
}

func (s *swarm) setRole(role swarmv1.NodeRole, nodes ...string) {
	for _, id := range nodes {
		s.changeNode(id, func(n *swarmv1.Node) {
			n.Role = role
			n.Spec = &swarmv1.NodeSpec{DesiredRole: role}
		})
	}
}

func TestAutomaticFailover_goesOnWhenAUserGivesTheDeadHomeUp(t *testing.T) {
	steps := map[string]func(*swarm){
		"down":     func(s *swarm) { s.setUp("n1", false) },
		"demote":   func(s *swarm) { s.setRole(swarmv1.NodeRole_WORKER, "n1") },
		"remove":   func(s *swarm) { s.removeNode("n1") },
		"elect":    func(s *swarm) { s.resign(); s.lead() },
		"join":     func(s *swarm) { s.join("new", "n4"); s.setRole(swarmv1.NodeRole_MANAGER, "new") },
		"namesake": func(s *swarm) { s.join("new", "n1"); s.setRole(swarmv1.NodeRole_MANAGER, "new") },
	}
	for _, story := range []string{
		"down demote",
		"down demote remove",
		"demote down remove",
		"demote remove",
		"demote elect down elect remove elect",
		"down demote remove join",
		"down demote remove namesake",
		"demote namesake down remove",
	} {
		t.Run(story, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.setRole(swarmv1.NodeRole_MANAGER, "n1", "n2", "n3")
				s.leasedDatabase()
				s.engines.change("n1", func(d *disk) { d.silent = true })
				var revoked time.Time
				for step := range strings.FieldsSeq(story) {
					steps[step](s)
					if revoked.IsZero() && tasks.NodeDown(s.store.View().Nodes.Get("n1")) {
						revoked = time.Now()
					}
					s.pass(2 * time.Second)
				}
				s.wantWaiting("db", "skep continues on n2 by itself")
				// The home may only be cut off, so a user's failover must wait for the lease, too.
				if err := s.failOver(); err == nil {
					s.Fatal("a user's failover has not waited for the lease")
				}
				s.wantHome(localvolume.LeaseTime-time.Since(revoked), "n1")
				s.wantHome(15*time.Second, "n2")
				s.wantRunning("db", "n2")
			})
		})
	}
}

func TestLease_endsWhenADemotedHomeReturns(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.setRole(swarmv1.NodeRole_MANAGER, "n1", "n2", "n3")
		s.leasedDatabase()
		s.setUp("n1", false)
		s.setRole(swarmv1.NodeRole_WORKER, "n1")
		s.pass(10 * time.Second)
		s.setUp("n1", true)
		s.wantRunning("db", "n1")
		if l := records.LeaseOf(s.store.View(), "data"); l != nil {
			s.Errorf("with two managers, the death of n2 would stop the home of %+v", l)
		}
	})
}

func TestLease_isReadyAgainIfAThirdManagerJoinsBeforeTheHomeHasAnswered(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.setRole(swarmv1.NodeRole_MANAGER, "n1", "n2", "n3")
		s.leasedDatabase()
		s.engines.change("n1", func(d *disk) { d.silent = true })
		s.setRole(swarmv1.NodeRole_WORKER, "n3")
		s.pass(2 * time.Second)
		s.setRole(swarmv1.NodeRole_MANAGER, "n3")
		s.pass(2 * time.Second)
		if why := s.obstacle(); why != "" {
			s.Errorf("the obstacle is %q", why)
		}
	})
}

func TestAutomaticFailover_ofARemovedHomeEndsWithTheLabel(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.setUp("n1", false)
		s.removeNode("n1")
		s.pass(10 * time.Second)
		s.deploy("db", mounting("data"), withStandby())
		s.wantHome(2*time.Minute, "n1")
	})
}
