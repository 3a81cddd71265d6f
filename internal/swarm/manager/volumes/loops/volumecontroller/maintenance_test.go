package volumecontroller_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestStandbys_ofOneHomeGoToDifferentNodes(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		for _, name := range []string{"data", "files"} {
			s.fill("n1", name, "rows")
			s.deploy(name, mounting(name), withStandby())
		}
		s.pass(settleTime)
		s.wantCopies("n2 [data]", "n3 [files]")
	})
}

func TestLeftCopy_goesOnceThereIsAStandbyUnlessItHasChanged(t *testing.T) {
	for _, hasChanged := range []bool{false, true} {
		inSwarm(t, func(s *swarm) {
			s.database("n1", withStandby())
			s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
			s.wantRunning("db", "n2")
			s.wantStandbys(settleTime, "n3 rows")
			s.wantContent("n1", "data", "rows") // while the node is drained
			want := ""
			if hasChanged {
				want = "a user's rows"
				s.fill("n1", "data", want)
			}
			s.setAvailability("n1", swarmv1.NodeSpec_ACTIVE)
			s.pass(2 * settleTime)
			s.wantContent("n1", "data", want)
			if left := s.record("data").CopyOn("n1"); (left != nil) != hasChanged {
				s.Errorf("the record has the copy %+v", left)
			}
		})
	}
}

func TestLeftCopy_staysWithoutAStandby(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.move("data", "n2")
		s.pass(5 * time.Minute)
		s.wantContent("n1", "data", "rows")
	})
}

func TestStandby_returnsToAFormerHomeThatHasFewerStacks(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n3", "files", "rows")
		s.deploy("other", mounting("files"))
		s.database("n1", withStandby())
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantRunning("db", "n2")
		s.wantStandbys(settleTime, "n3 rows")
		s.setAvailability("n1", swarmv1.NodeSpec_ACTIVE)
		s.wantStandbys(2*settleTime, "n1 rows")
	})
}
