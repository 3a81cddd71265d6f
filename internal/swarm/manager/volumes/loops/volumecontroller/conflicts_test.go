package volumecontroller_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func onePerNode(spec *swarmv1.ServiceSpec) { spec.Task.Placement = &swarmv1.Placement{MaxReplicas: 1} }

func TestFurtherReplica_leavesTheLastPlaceAtTheHomeToTheFirst(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n2", onePerNode)
		s.deploy("db", mounting("data"), onePerNode, replicas(4))
		s.pass(settleTime)
		s.setUp("n2", false)
		s.wantWaiting("db", "is down")
		s.setUp("n2", true)
		s.pass(settleTime)
		if first := s.wanted("db")[0]; !tasks.Running(first) || first.GetNodeId() != "n2" {
			s.Errorf("the first replica is not back at its home: %v", first.GetStatus())
		}
	})
}

func TestFirstReplica_isUpdatedStartFirstOnAFullHome(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n2", onePerNode)
		for version := range uint64(2) {
			s.deploy("db", mounting("data"), onePerNode, replicas(3), func(spec *swarmv1.ServiceSpec) {
				spec.Task.ForceUpdate = version
				spec.Update = &swarmv1.UpdateConfig{Order: swarmv1.UpdateConfig_START_FIRST, Parallelism: 1}
			})
			s.pass(time.Minute)
		}
		if nodes := s.nodesOf("db"); nodes[0] != "n2" || s.wanted("db")[0].GetSpec().GetForceUpdate() != 1 {
			s.Errorf("the first replica was not updated at its home; the replicas run on %v", nodes)
		}
	})
}

func TestReader_leavesTheDataOfARemovedService(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("report", mounting("data:ro"), constrained("node.hostname==n3"))
		s.remove("db")
		s.wantWaiting("report", "data on n1, which does not meet the constraints")
	})
}

func TestReader_takesNoDataFromAnotherReader(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "data", "rows")
		s.deploy("web", mounting("data:ro"), constrained("node.hostname==n1"))
		s.wantRunning("web", "n1")
		s.deploy("report", mounting("data:ro"), constrained("node.hostname==n3"))
		s.wantWaiting("report", "data on n1, which does not meet the constraints")
	})
}

func TestRestore_explainsAMissingVolumeOnALostNode(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.remove("db")
		s.engines.change("n1", func(d *disk) { d.remove("data") })
		s.pass(settleTime)
		s.setUp("n1", false)
		r := s.record("data")
		r.MarkRestored(time.Now())
		s.do(func(tx *store.Tx) error { return records.Put(tx, r) })
		s.deploy("db", mounting("data"))
		s.wantWaiting("db", "has vanished from n1")
	})
}

func TestNetworkVolume_letsAReplicaLeaveAFullNode(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n1", func(d *disk) { d.volumes["data"], d.shared["data"] = "rows", true })
		s.deploy("db", mounting("data"))
		s.wantRunning("db", "n1")
		s.resign()
		s.do(func(tx *store.Tx) error {
			old := store.Copy(s.wanted("db")[0])
			old.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
			return tx.Update(old)
		})
		view := s.store.View()
		next := tasks.New(nil, view.Services.Get("db"), 1, "", time.Now())
		if site := tasksite.SiteOf(view, s.settings, next); site.WaitsForRoom {
			s.Errorf("the next task would wait for room on %s", site.Node)
		}
	})
}

func TestNetworkVolume_keepsFurtherReplicasOnNodesThatHaveIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n1", func(d *disk) { d.volumes["data"], d.shared["data"] = "rows", true })
		s.deploy("web", mounting("data"), replicas(2))
		s.wantRunning("web", "n1", "n1")
	})
}

// After a restore, the machine's former node counts as up for a while.
func TestRestore_withoutATokenFollowsAHomeThatWasSilentAtFirst(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n1", func(d *disk) { d.tokens = nil })
		s.database("n1")
		s.engines.change("n1", func(d *disk) { d.silent = true })
		r := s.record("data")
		r.MarkRestored(time.Now())
		s.do(func(tx *store.Tx) error { return records.Put(tx, r) })
		s.pass(settleTime)
		s.removeNode("n1")
		s.rejoin("n1")
		s.wantRunning("db", "again")
	})
}

func TestFurtherReplica_waitsForAContainerThatWritesToTheData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.engines.change("n1", func(d *disk) { d.volumes["data"], d.writers = "rows", []string{"compose-db"} })
		s.deploy("db", mounting("data"), replicas(2), constrained("node.hostname==n1"))
		s.wantWaiting("db", "compose-db")
		if second := s.wanted("db")[1]; !records.Waits(second) {
			s.Errorf("the second replica does not wait: %v", second.GetStatus())
		}
	})
}

func TestMove_copiesNoMountPointInPlaceOfItsDisk(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		token := s.record("data").Token
		s.stuck = true
		if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n2"}); err != nil {
			s.Fatal(err)
		}
		s.pass(time.Second)
		s.engines.change("n1", func(d *disk) { d.volumes["data"], d.tokens["data"] = "", "of the mount point" })
		s.stuck = false
		s.pass(copyTime / 2)
		s.engines.change("n1", func(d *disk) { d.volumes["data"], d.tokens["data"] = "rows", token })
		s.wantRunning("db", "n1")
	})
}
