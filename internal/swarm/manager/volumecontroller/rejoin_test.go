package volumecontroller_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestRecord_followsItsEngineToANewNodeOfTheSameMachine(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		setAddress := func(node, address string) {
			s.changeNode(node, func(n *swarmv1.Node) {
				n.Status = &swarmv1.NodeStatus{State: n.GetStatus().GetState(), Addr: address}
			})
		}
		s.database("n2")
		s.setUp("n2", false)
		setAddress("n2", "10.0.0.2")
		s.join("again", "n2")
		s.fill("again", "data", "rows")
		s.engines.change("again", func(d *disk) { d.engine = "engine of n2" })
		setAddress("again", "10.0.0.9") // a clone
		s.wantWaiting("db", "a new node has its hostname")
		s.engines.change("again", func(d *disk) { d.engine = "reinstalled" })
		setAddress("again", "10.0.0.2")
		s.wantWaiting("db", "a new node has its hostname")
		s.engines.change("again", func(d *disk) { d.engine = "engine of n2" })
		s.wantRunning("db", "again")
	})
}
