package volumecontroller_test

import (
	"context"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumecontroller"
)

func TestRecord_doesNotFollowAReplicaThatIsAboutToBeRemoved(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("db", mounting("data"), replicas(2))
		s.pass(time.Minute)
		s.resign()
		// As after a rollback to one replica, which the orchestrator has not seen yet.
		s.do(func(tx *store.Tx) error {
			failed := store.Copy(s.wanted("db")[0])
			failed.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
			return tx.Update(failed)
		})
		s.deploy("db", mounting("data"))

		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		if err := volumecontroller.New(volumecontroller.Config{Store: s.store, Engines: s.engines}).Run(ctx); err != nil {
			s.Fatal(err)
		}

		if r := s.record("data"); r.Node.ID != "n1" {
			s.Errorf("the record is %+v, want the data on n1", r)
		}
	})
}

func TestRecord_staysWhenAServiceReturnsToTheVersionThatHasUsedIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		newImage := func(spec *swarmv1.ServiceSpec) { spec.Task.GetContainer().Image = "db:2" }
		s.deploy("db", mounting("data"), replicas(2), constrained("node.id!=n1"), newImage)
		s.pass(time.Minute)
		if nodes := s.nodesOf("db"); len(nodes) != 2 || slices.Contains(nodes, "n1") {
			s.Fatalf("the replicas run on %v", nodes)
		}
		s.deploy("db", mounting("data"))
		s.pass(time.Minute)
		s.wantRunning("db", "n1")
	})
}

func TestReplica_waitsForAChoiceIfItHasLeftItsDataAsOneOfSeveral(t *testing.T) {
	for _, choosesFirst := range []bool{true, false} {
		inSwarm(t, func(s *swarm) {
			s.database("n1")
			s.deploy("db", mounting("data"), replicas(2))
			s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
			s.pass(time.Minute)
			s.setAvailability("n1", swarmv1.NodeSpec_ACTIVE)
			chosen := s.nodesOf("db")[0]
			s.deploy("db", mounting("data"), replicas(0))
			s.pass(time.Minute)

			s.deploy("db", mounting("data"))
			s.wantWaiting("db", "has data on n1 and "+chosen)
			if choosesFirst {
				chosen = "n1"
			}
			s.do(func(tx *store.Tx) error { return volumes.Use(tx, "data", chosen, time.Now()) })
			s.wantRunning("db", chosen)
		})
	}
}

func TestReplica_waitsForAChoiceIfARollbackFindsItAwayFromItsData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("db", mounting("data"), replicas(2), constrained("node.id!=n1"))
		s.pass(time.Minute)
		other := s.nodesOf("db")[0]

		s.do(func(tx *store.Tx) error {
			db := store.Copy(tx.Services.Get("db"))
			db.Spec, db.PreviousSpec = db.GetPreviousSpec(), db.GetSpec()
			db.SpecVersion = &swarmv1.Version{Index: tx.Version()}
			db.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_ROLLBACK_STARTED}
			return tx.Update(db)
		})

		s.wantWaiting("db", "has data on n1 and "+other)
		s.do(func(tx *store.Tx) error { return volumes.Use(tx, "data", "n1", time.Now()) })
		s.wantRunning("db", "n1")
		if !slices.Contains(volumes.Needed(s.store.View(), other), "data") {
			s.Errorf("a prune would delete the copy on %s: %+v", other, s.record("data"))
		}
	})
}

func TestReplica_staysWithItsDataInAStartFirstUpdateToSeveral(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("db", mounting("data"), replicas(2), func(spec *swarmv1.ServiceSpec) {
			spec.Task.GetContainer().Image = "db:2"
			spec.Task.Placement = &swarmv1.Placement{MaxReplicas: 1}
			spec.Update = &swarmv1.UpdateConfig{Order: swarmv1.UpdateConfig_START_FIRST}
		})
		if nodes := s.nodesOf("db"); len(nodes) != 2 || nodes[0] != "n1" {
			s.Errorf("the replicas run on %v, want the first on n1", nodes)
		}
	})
}

// scaleUpWithoutAChoice gives db two replicas on a node while it waits for a choice between n1 and n3.
func (s *swarm) scaleUpWithoutAChoice(node string) {
	s.Helper()
	s.fill("n1", "data", "a")
	s.fill("n3", "data", "b")
	s.deploy("db", mounting("data"))
	s.wantWaiting("db", "has data on n1 and n3")
	s.deploy("db", mounting("data"), replicas(2), constrained("node.id=="+node))
}

func TestReplica_stillWaitsForAChoiceAfterScalingUpAndDown(t *testing.T) {
	for _, node := range []string{"n1", "n2", "n3"} {
		// The shorter times end before the replicas run.
		for _, d := range []time.Duration{0, 100 * time.Millisecond, 200 * time.Millisecond, time.Minute} {
			t.Run(node+" for "+d.String(), func(t *testing.T) {
				inSwarm(t, func(s *swarm) {
					s.scaleUpWithoutAChoice(node)
					s.pass(d)
					s.deploy("db", mounting("data"))
					s.wantWaiting("db", "n1", "n3", "skep volume use data NODE")
					if d == time.Minute {
						s.wantWaiting("db", node)
					}
					s.use("data", "n3")
					s.wantRunning("db", "n3")
				})
			})
		}
	}
}

func TestReplica_needsNoChoiceOnceAllMayLeaveTheirData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.scaleUpWithoutAChoice("n1")
		s.wantRunning("db", "n1", "n1")
		s.resign()
		s.settings.Policy = "leave"
		s.lead()
		s.deploy("db", mounting("data"))
		s.wantRunning("db", "n1")
	})
}

func TestReplica_needsNoChoiceOnceItMayLeaveItsData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.scaleUpWithoutAChoice("n1")
		s.wantRunning("db", "n1", "n1")
		s.deploy("db", mounting("data"), labeled("skep.volume-policy", "leave"))
		s.wantRunning("db", "n1")
	})
}
