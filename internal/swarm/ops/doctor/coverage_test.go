package doctor_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// sequel is something that happens after a fault, and the verdict that the fault's scope has then.
type sequel struct {
	name    string
	happens func(*swarm)
	want    finding.Verdict
}

// runSequels causes a fault in a new swarm for each sequel. It checks the verdict in the reports that the ledger gets,
// also for the scope that follows from the fault's key alone.
func runSequels(t *testing.T, check finding.Check, cause func(*swarm), sequels ...sequel) {
	for _, c := range sequels {
		t.Run(c.name, func(t *testing.T) {
			inSwarm(t, 5, 2, func(s *swarm) {
				time.Sleep(time.Minute) // the daemons settle
				cause(s)
				before := s.n(1).ExamineQuickly(s.t.Context())
				i := slices.IndexFunc(before.Findings, func(f finding.Finding) bool { return f.Check == check })
				if i < 0 {
					s.t.Fatalf("the faults are %+v", before.Findings)
				}
				f := before.Findings[i]
				c.happens(s)
				after := s.n(1).ExamineQuickly(s.t.Context())
				if slices.ContainsFunc(after.Findings, func(other finding.Finding) bool { return other.Key() == f.Key() }) {
					s.t.Fatalf("the fault is still reported: %+v", after.Findings)
				}
				if got := after.Coverage.Verdict(f.ScopeOrDefault()); got != c.want {
					t.Errorf("the verdict of %+v is %d, want %d", f.ScopeOrDefault(), got, c.want)
				}
				stored := finding.ScopeOfKey(f.Key())
				if c.want != finding.Unproven && after.Coverage.Verdict(stored) == finding.Unproven {
					t.Errorf("an entry of skep 0.4.0 with the key %q does not end", f.Key())
				}
			})
		})
	}
}

func (s *swarm) write(change func(*store.Tx) error) {
	if err := s.store.Update(s.t.Context(), change); err != nil {
		s.t.Fatal(err)
	}
}

func removeWeb(s *swarm) {
	s.write(func(tx *store.Tx) error { return tx.Delete(tx.Services.Get("s")) })
}

func labelWeb(labels map[string]string) func(*swarm) {
	return func(s *swarm) {
		s.changeWeb(func(web *swarmv1.Service) {
			web.Spec.Annotations = &swarmv1.Annotations{Name: "web", Labels: labels}
		})
	}
}

// absences are the ways in which n5 goes out of sight, or leaves.
func absences(more ...sequel) []sequel {
	shutDown := func(n *swarmv1.Node) {
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, extension.ShutdownStopping.Plugin())
	}
	return append(more,
		sequel{"silent", func(s *swarm) { s.n(5).frozen.Store(true) }, finding.Unproven},
		sequel{"down", func(s *swarm) { s.n(5).goDown() }, finding.Unproven},
		sequel{"shuts down", func(s *swarm) { s.n(5).changeRecord(shutDown) }, finding.Unproven},
		sequel{"removed", removeN5, finding.Removed},
	)
}

func removeN5(s *swarm) {
	s.write(func(tx *store.Tx) error { return tx.Delete(tx.Nodes.Get("id5")) })
}

func TestCoverage_ofAPostedFault(t *testing.T) {
	post := func(s *swarm) {
		s.n(5).posted = []finding.Finding{{Check: finding.Firewall, Cause: "Rules are missing."}}
	}
	runSequels(t, finding.Firewall, post, absences(
		sequel{"mended", func(s *swarm) { s.n(5).posted = nil }, finding.Well},
		sequel{"only another lasts", func(s *swarm) { s.n(5).posted[0].Cause = "Another." }, finding.Well},
		sequel{"restarted", func(s *swarm) {
			s.n(5).posted = nil
			s.n(5).start()
		}, finding.Unproven},
		sequel{"stopped", func(s *swarm) {
			s.n(5).posted = nil
			s.n(5).state = node.Pending
		}, finding.Unproven},
	)...)
}

func TestCoverage_ofAManagersFaultAboutAnotherNode(t *testing.T) {
	post := func(s *swarm) {
		s.n(2).posted = []finding.Finding{{Check: finding.Identity, Node: "n5", Cause: "A clone."}}
	}
	runSequels(t, finding.Identity, post,
		sequel{"mended", func(s *swarm) { s.n(2).posted = nil }, finding.Well},
		sequel{"the manager is silent", func(s *swarm) { s.n(2).frozen.Store(true) }, finding.Unproven},
	)
}

func TestCoverage_ofADeadNode(t *testing.T) {
	runSequels(t, finding.Node, func(s *swarm) { s.n(5).goDown() },
		sequel{"back", func(s *swarm) {
			s.n(5).frozen.Store(false)
			s.n(5).changeRecord(func(n *swarmv1.Node) { n.Status.State = swarmv1.NodeStatus_READY })
		}, finding.Well},
		sequel{"drained", func(s *swarm) {
			s.n(5).changeRecord(func(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_DRAIN })
		}, finding.Unproven},
		sequel{"removed", removeN5, finding.Removed},
	)
}

func TestCoverage_ofAnEngine(t *testing.T) {
	answer := func(status doctor.EngineStatus) func(*swarm) {
		return func(s *swarm) {
			s.mu.Lock()
			s.n(5).engine = status
			s.mu.Unlock()
			time.Sleep(15 * time.Second)
		}
	}
	fail := func(s *swarm) {
		s.n(5).watch()
		answer(doctor.EngineStatus{Err: errors.New("refused")})(s)
	}
	runSequels(t, finding.Engine, fail, absences(
		sequel{"mended", answer(doctor.EngineStatus{Version: "29.0"}), finding.Well},
		sequel{"not described", answer(doctor.EngineStatus{}), finding.Unproven},
		sequel{"its ping says that swarm mode is off", func(s *swarm) {
			s.n(5).swarmModeOff.Store(true)
			time.Sleep(15 * time.Second)
		}, finding.Well},
	)...)
}

func TestCoverage_ofAPath(t *testing.T) {
	block := func(s *swarm) {
		s.n(1).watch()
		s.n(5).tunnelClosed.Store(true)
		time.Sleep(26 * time.Second)
	}
	runSequels(t, finding.Path, block,
		sequel{"mended", func(s *swarm) {
			s.n(5).tunnelClosed.Store(false)
			time.Sleep(15 * time.Second)
		}, finding.Well},
		sequel{"the peer is down", func(s *swarm) { s.n(5).goDown() }, finding.Unproven},
		sequel{"the peer is no longer probed", func(s *swarm) {
			s.mu.Lock()
			s.machines = s.machines[:4]
			s.mu.Unlock()
			time.Sleep(15 * time.Second)
		}, finding.Removed},
		sequel{"the daemon has restarted", func(s *swarm) { s.n(1).start() }, finding.Unproven},
	)
}

func TestCoverage_ofADisk(t *testing.T) {
	examine := func(disks ...doctor.Disk) doctorreport.Report {
		facts := &doctor.NodeFacts{State: node.Active, Ended: time.Now(), Disks: disks}
		return doctor.Diagnose(doctor.Facts{Swarm: &doctor.SwarmFacts{}, Nodes: []doctor.Member{{Hostname: "n1", Facts: facts}}})
	}
	faults := examine(doctor.Disk{Dir: "/d", Used: 95}).Findings
	i := slices.IndexFunc(faults, func(f finding.Finding) bool { return f.Check == finding.Disk })
	for disk, want := range map[doctor.Disk]finding.Verdict{
		{Dir: "/d", Used: 50}:           finding.Well,
		{Dir: "/d", Error: "I/O error"}: finding.Unproven,
		{Dir: "/other"}:                 finding.Removed,
	} {
		if got := examine(disk).Coverage.Verdict(faults[i].Scope); got != want {
			t.Errorf("with %+v, the verdict is %d, want %d", disk, got, want)
		}
	}
}

func TestCoverage_ofACrashLoop(t *testing.T) {
	loop := func(s *swarm) {
		s.addWeb(swarmv1.UpdateStatus_UNKNOWN)
		s.crash(3, time.Second)
	}
	update := func(state swarmv1.TaskState) func(*swarm) {
		return func(s *swarm) {
			s.changeWeb(func(web *swarmv1.Service) { web.Spec.Task = &swarmv1.TaskSpec{ForceUpdate: 1} })
			s.attempt(time.Second, state, "")
		}
	}
	runSequels(t, finding.Replicas, loop,
		sequel{"mended", update(swarmv1.TaskState_RUNNING), finding.Well},
		sequel{"not started yet", update(swarmv1.TaskState_PREPARING), finding.Unproven},
		sequel{"held", labelWeb(map[string]string{skeplabel.HeldLabel: "true"}), finding.Unproven},
		sequel{"restoring", labelWeb(map[string]string{skeplabel.HeldLabel: skeplabel.HeldByRestore + "0123abcd"}), finding.Unproven},
		sequel{"scaled to 0", func(s *swarm) {
			s.changeWeb(func(web *swarmv1.Service) { web.Spec.GetReplicated().Replicas = 0 })
		}, finding.Removed},
		sequel{"removed", removeWeb, finding.Removed},
	)
}

func changeData(change func(*localvolume.Record)) func(*swarm) {
	return func(s *swarm) {
		r := records.Get(s.store.View(), "data")
		change(r)
		s.write(func(tx *store.Tx) error { return records.Put(tx, r) })
	}
}

func TestCoverage_ofLostData(t *testing.T) {
	runSequels(t, finding.Volume, withReader("wait", localvolume.Missing, "id5"),
		sequel{"found", changeData(func(r *localvolume.Record) { r.State = localvolume.Placed }), finding.Well},
		sequel{"moving", changeData(func(r *localvolume.Record) { r.Move = &localvolume.Move{} }), finding.Unproven},
		sequel{"in doubt", changeData(func(r *localvolume.Record) { r.State = localvolume.Ambiguous }), finding.Unproven},
		sequel{"removed", removeWeb, finding.Removed},
	)
}

func TestCoverage_ofAStaleStandby(t *testing.T) {
	renew := func(s *swarm) {
		standby := records.StandbyOf(s.store.View(), "data")
		standby.Time = time.Now()
		s.write(func(tx *store.Tx) error { return records.PutStandby(tx, standby) })
	}
	runSequels(t, finding.Volume, withStandby(false),
		sequel{"renewed", renew, finding.Well},
		sequel{"the home is down", func(s *swarm) { s.n(5).goDown() }, finding.Unproven},
		sequel{"the home is removed", removeN5, finding.Unproven},
		sequel{"the standby's node is down", func(s *swarm) {
			renew(s)
			s.n(4).goDown()
		}, finding.Unproven},
		sequel{"no longer wanted", labelWeb(nil), finding.Removed},
		sequel{"removed", removeWeb, finding.Removed},
	)
}

func TestWatch_confirmsTheLeaderOnlyIfThereIsOne(t *testing.T) {
	for leader, want := range map[string]finding.Verdict{"id1": finding.Well, "id2": finding.Well, "": finding.Unproven} {
		inSwarm(t, 2, 2, func(s *swarm) {
			s.n(1).leader = leader
			s.n(2).leader = leader
			report := s.n(1).reportsDuring(func() { time.Sleep(20 * time.Second) })[0]
			if got := report.Coverage.Verdict(finding.Finding{Check: finding.Quorum}.ScopeOrDefault()); got != want {
				t.Errorf("with the leader %q, the verdict is %d", leader, got)
			}
		})
	}
}
