package volumecontroller_test

import (
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestReader_waitsForTheHomeAndFollowsIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n2")
		s.deploy("backup", mounting("data:ro"), replicas(2))
		s.wantRunning("backup", "n2", "n2")
		s.setUp("n2", false)
		s.wantWaiting("backup", "on n2, which is down")
		s.setUp("n2", true)
		s.wantRunning("backup", "n2", "n2")

		s.remove("db")
		s.pass(time.Second)
		s.fill("n3", "data", "restored rows")
		s.use("data", "n3")
		s.wantRunning("backup", "n3", "n3")
	})
}

func TestReader_neverMovesTheDataOfAnotherService(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		shop := labeled(swarmv1.LabelStack, "shop")
		s.database("n1", shop)
		s.deploy("report", mounting("data:ro", "out"), shop)
		s.wantRunning("report", "n1")
		s.deploy("report", mounting("data:ro", "out"), shop, constrained("node.id==n2"))
		s.wantWaiting("report", "does not meet the constraints")
		s.wantRunning("db", "n1")
		s.move("out", "n2") // a user's move takes the stack
		s.wantRunning("report", "n2")
	})
}

func TestReaders_useAnyCopyOfAVolumeThatNoServiceWritesTo(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "data", "certificates")
		s.fill("n3", "data", "certificates")
		s.deploy("web", mounting("data:ro"), replicas(4))
		if nodes := slices.Sorted(slices.Values(s.nodesOf("web"))); !slices.Equal(nodes, []string{"n1", "n1", "n3", "n3"}) {
			s.Errorf("the readers run on %v", nodes)
		}
		s.deploy("renew", mounting("data"))
		s.wantWaiting("renew", "has data on n1 and n3")
		s.use("data", "n3")
		s.wantRunning("web", "n3", "n3", "n3", "n3")
	})
}

func TestSet_getsOneHomeAndKeepsItInADrain(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.join("n4", "n4")
		s.resign()
		s.deploy("db", mounting("data"))
		s.deploy("app", mounting("files"), constrained("node.id!=n1"))
		s.deploy("backup", mounting("data:ro", "files:ro", "dump"), replicas(0))
		s.lead()
		home := s.nodesOf("db")[0]
		s.wantRunning("app", home)
		s.deploy("backup", mounting("data:ro", "files:ro", "dump"))
		s.wantRunning("backup", home)

		s.setAvailability(home, swarmv1.NodeSpec_DRAIN)
		next := s.nodesOf("db")[0]
		s.wantRunning("app", next)
		s.wantRunning("backup", next)
	})
}

func TestWriter_waitsForAContainerThatWasThereFirst(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n2", "data", "rows")
		for range 2 { // without a record, and with that of the removed service
			s.engines.change("n2", func(d *disk) { d.writers = []string{"shop-db-1"} })
			s.pass(time.Second)
			s.deploy("db", mounting("data"))
			s.wantWaiting("db", "the container shop-db-1 on n2 writes")
			s.engines.change("n2", func(d *disk) { d.writers = nil })
			s.wantRunning("db", "n2")

			s.engines.change("n2", func(d *disk) { d.writers = []string{"shell"} })
			s.failTask()
			s.wantRunning("db", "n2")
			s.remove("db")
		}
	})
}
