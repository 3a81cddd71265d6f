package volumecontroller_test

import (
	"context"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/volumecontroller"
	"github.com/skep/skep/internal/swarm/model/tasks"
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

func TestFirstReplica_keepsItsHomeAtAnyNumberOfReplicas(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("db", mounting("data"), replicas(3))
		second := s.nodesOf("db")[1]
		s.setUp("n1", false)
		s.setUp(second, false)
		s.wantWaiting("db", "on n1, which is down")
		if t := s.wanted("db")[1]; !tasks.Running(t) || t.GetNodeId() == second {
			s.Errorf("the second replica is %v", t)
		}
		for _, n := range []uint64{2, 0, 1} {
			s.deploy("db", mounting("data"), replicas(n))
			s.pass(time.Second)
		}
		s.wantWaiting("db", "on n1, which is down")
		s.setUp("n1", true)
		s.wantRunning("db", "n1")
	})
}

func TestFirstReplica_takesItsDataAlongInADrain(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", constrained("node.id!=n3"))
		s.deploy("db", mounting("data"), replicas(2), constrained("node.id!=n3"))
		s.wantRunning("db", "n1", "n2")
		s.fill("n2", "data", "rows of the second replica")
		s.deploy("db", mounting("data"), replicas(2))
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantRunning("db", "n3", "n2")
		s.wantContent("n3", "data", "rows")
		s.wantContent("n2", "data", "rows of the second replica")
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
		s.wantWaiting("db", "has data on n1 and n3")
		s.resign()
		s.settings.Policy = "leave"
		s.lead()
		s.deploy("db", mounting("data"), constrained("node.id==n1"))
		s.wantRunning("db", "n1")
	})
}

func TestReplica_needsNoChoiceOnceItMayLeaveItsData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.scaleUpWithoutAChoice("n1")
		s.wantWaiting("db", "has data on n1 and n3")
		s.deploy("db", mounting("data"), leaving(), constrained("node.id==n1"))
		s.wantRunning("db", "n1")
	})
}
