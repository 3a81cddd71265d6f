package volumecontroller_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// loseWrites lets the database fail over from n1 to n2. n1 returns once n3 has the standby.
func (s *swarm) loseWrites() {
	s.leasedDatabase()
	s.setUp("n1", false)
	s.wantHome(70*time.Second, "n2")
	s.wantStandbys(20*time.Second, "n3 rows")
	s.setUp("n1", true)
	s.wantRunning("db", "n2")
}

func everywhere(spec *swarmv1.ServiceSpec) {
	spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
}

func TestLostWrites_keepEachTaskFromTheirNodeUntilTheyAreRemoved(t *testing.T) {
	leaves := labeled(skeplabel.VolumePolicy, string(skeplabel.VolumeLeave))
	onFormerHome := constrained("node.hostname==n1")
	for name, options := range map[string][]option{
		"a writer that may leave": {mounting("data"), leaves, onFormerHome},
		"a reader that may leave": {mounting("data:ro"), leaves, onFormerHome},
		"a global service":        {mounting("data"), everywhere, onFormerHome},
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.loseWrites()
				s.deploy("other", options...)
				s.pass(settleTime)
				status := s.wanted("other")[0].GetStatus()
				if !strings.Contains(status.GetErr(), "on n1 "+volumestatus.LostWrites) {
					s.Fatalf("the task is %v with %q", status.GetState(), status.GetErr())
				}
				s.engines.change("n1", func(d *disk) { d.remove("data") })
				s.wantRunning("other", "n1")
			})
		})
	}
}

func TestLostWrites_sendFurtherReplicasToOtherNodes(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.loseWrites()
		s.deploy("db", mounting("data"), replicas(6))
		if nodes := s.nodesOf("db"); slices.Contains(nodes, "n1") {
			s.Errorf("the replicas run on %v", nodes)
		}
	})
}

func TestLostWrites_stopATaskThatWasThereBefore(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.leasedDatabase()
		s.deploy("backup", mounting("data:ro"), everywhere, constrained("node.hostname==n1"))
		s.wantRunning("backup", "n1")
		s.setUp("n1", false)
		s.wantHome(70*time.Second, "n2")
		s.setUp("n1", true)
		s.pass(settleTime)
		if slices.ContainsFunc(slices.Collect(s.store.View().Tasks.ByService("backup")), tasks.Running) {
			s.Error("a task runs on the copy that the failover has given up")
		}
	})
}

func TestLostWrites_refuseAMoveToTheirNodeAtOnce(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.loseWrites()
		err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n1"})
		if err == nil || !strings.Contains(err.Error(), volumestatus.LostWrites) {
			s.Fatalf("the move: %v", err)
		}
		if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n1", Replace: true}); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n1")
	})
}
