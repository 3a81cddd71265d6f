package volumecontroller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestRecord_followsItsTokenToANewNodeOfTheSameMachine(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		setAddress := func(node, address string) {
			s.changeNode(node, func(n *swarmv1.Node) {
				n.Status = &swarmv1.NodeStatus{State: n.GetStatus().GetState(), Addr: address}
			})
		}
		s.database("n2")
		s.setUp("n2", false)
		setAddress("n2", "10.0.0.2")
		s.rejoin("n2")
		token := s.record("data").Token
		setAddress("again", "10.0.0.9") // a clone
		s.wantWaiting("db", "a new node has its hostname")
		s.engines.change("again", func(d *disk) { d.tokens["data"] = "of other data" })
		setAddress("again", "10.0.0.2")
		s.wantWaiting("db", "a new node has its hostname")
		s.engines.change("again", func(d *disk) { d.tokens["data"] = token })
		s.wantRunning("db", "again")
	})
}

// A version that is too old may not stop the containers of the machine's former node.
func TestRecord_followsItsTokenOnlyAfterAnUpgradeOfTheNewNode(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		describe := func(node string, isNew bool) {
			s.changeNode(node, func(n *swarmv1.Node) {
				plugins := extension.Capabilities{Skep: true, EngineAPI: "full"}.Plugins()
				n.Status = &swarmv1.NodeStatus{State: n.GetStatus().GetState(), Addr: "10.0.0.2"}
				n.Description = &swarmv1.NodeDescription{Hostname: "n2", Engine: &swarmv1.EngineDescription{Plugins: plugins}}
				if !isNew {
					storetest.MakeTooOld(n.GetDescription())
				}
			})
		}
		s.database("n2")
		s.setUp("n2", false)
		describe("n2", false)
		s.rejoin("n2")
		describe("again", false)
		s.wantWaiting("db", "a new node has its hostname")
		err := s.try(func(tx *store.Tx) error { return replacement.Use(tx, "data", "again", localvolume.Facts{}, time.Now()) })
		if !strings.Contains(fmt.Sprint(err), compat.TooOld("n2").Error()) {
			s.Errorf("skep volume use: got %v", err)
		}
		describe("again", true)
		s.wantRunning("db", "again")
	})
}
