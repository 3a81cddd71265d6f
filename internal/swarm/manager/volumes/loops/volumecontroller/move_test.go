package volumecontroller_test

import (
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func (s *swarm) move(volume, to string) {
	s.Helper()
	if err := s.startMove(replacement.MoveRequest{Volume: volume, To: to}); err != nil {
		s.Fatal(err)
	}
}

func (s *swarm) wantContent(node, volume, want string) {
	s.Helper()
	if got := s.content(node, volume); got != want {
		s.Errorf("volume %s on %s has %q, want %q", volume, node, got, want)
	}
}

func (s *swarm) wantFailure(part string) {
	s.Helper()
	if r := s.record("data"); r.Move != nil || r.LastMove == nil || !strings.Contains(r.LastMove.Error, part) {
		s.Errorf("the move is %+v and the last one %+v, want a failure with %q", r.Move, r.LastMove, part)
	}
}

func TestMove_takesAllVolumesAndUsersOfAReplicaAlong(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		noRestart := func(spec *swarmv1.ServiceSpec) {
			spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
		}
		s.fill("n1", "wal", "log")
		s.database("n1", mounting("wal"), noRestart)
		s.deploy("backup", mounting("data:ro"))
		s.wantRunning("backup", "n1")

		s.move("data", "n3")
		s.pass(copyTime / 2)
		if move := s.record("wal").Move; move.Phase != localvolume.Copying || move.Copied == 0 || move.Size != 7 {
			s.Errorf("the move is %+v", move)
		}
		if left := records.Occupants(s.store.View(), "n1", "data"); len(left) > 0 {
			s.Errorf("during the copy, these tasks use the volume: %v", left)
		}
		s.wantRunning("db", "n3")
		s.wantRunning("backup", "n3")
		s.wantContent("n3", "data", "rows")
		s.wantContent("n3", "wal", "log")
		s.wantContent("n1", "data", "rows")

		s.fill("n3", "data", "more rows")
		s.move("data", "n1")
		s.wantRunning("db", "n1")
		s.wantContent("n1", "data", "more rows")
		if r := s.record("data"); len(r.Copies) != 1 || r.CopyOn("n3").Origin != localvolume.Moved {
			s.Errorf("the copies are %+v", r.Copies)
		}
	})
}

func TestMove_isRefusedBeforeItStopsAnything(t *testing.T) {
	for want, prepare := range map[string]func(*swarm){
		"has other data":    func(s *swarm) { s.fill("n2", "data", "precious") },
		"and the move need": func(s *swarm) { s.engines.change("n2", func(d *disk) { d.free = 1 }) },
		"container psql":    func(s *swarm) { s.engines.change("n1", func(d *disk) { d.writers = []string{"psql"} }) },
	} {
		t.Run(want, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.database("n1")
				before := s.wanted("db")[0].GetId()
				prepare(s)
				s.move("data", "n2")
				s.wantRunning("db", "n1")
				s.wantFailure(want)
				if s.wanted("db")[0].GetId() != before {
					s.Error("the task was replaced")
				}
			})
		})
	}
}

func TestStartMove_refusesATargetOnWhichTheReplicaCannotRun(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", constrained("node.id!=n2"))
		s.setAvailability("n3", swarmv1.NodeSpec_DRAIN)
		for to, want := range map[string]string{"n1": "already", "n2": "constraints of service db", "n3": "takes no tasks"} {
			err := s.startMove(replacement.MoveRequest{Volume: "data", To: to})
			if err == nil || !strings.Contains(err.Error(), want) {
				s.Errorf("a move to %s: %v, want %q", to, err, want)
			}
		}
	})
}

func TestMove_replacesOtherDataIfAsked(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.fill("n2", "data", "other")
		if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n2", Replace: true}); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n2")
		s.wantContent("n2", "data", "rows")
	})
}

func TestMove_thatIsInterruptedFinishesOrIsUndone(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt func(*swarm)
		want      string
	}{
		"the leader changes": {func(s *swarm) { s.resign(); s.lead() }, "n2"},
		"the target fails":   {func(s *swarm) { s.setUp("n2", false) }, "n1"},
		"the source fails":   {func(s *swarm) { s.setUp("n1", false); s.pass(time.Minute); s.setUp("n1", true) }, "n1"},
		"the target is used": {func(s *swarm) { s.fill("n2", "data", "precious") }, "n1"},
		"a user cancels": {func(s *swarm) {
			s.do(func(tx *store.Tx) error { return replacement.Cancel(tx, "data", time.Now()) })
		}, "n1"},
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.database("n1")
				s.move("data", "n2")
				s.pass(copyTime / 2)
				c.interrupt(s)
				s.wantRunning("db", c.want)
				s.wantContent(c.want, "data", "rows")
				if r := s.record("data"); r.Move != nil || r.Node.ID != c.want {
					s.Errorf("the record is %+v", r)
				}
			})
		})
	}
}

func TestDrain_movesTheDataToANodeWithRoom(t *testing.T) {
	for full, want := range map[string]string{"n2": "n3", "n3": "n2"} {
		inSwarm(t, func(s *swarm) {
			s.database("n1")
			s.engines.change(full, func(d *disk) { d.free = 1 })
			s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
			s.wantRunning("db", want)
			s.wantContent(want, "data", "rows")
		})
	}
}

func TestDrain_bringsReadersToTheData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", constrained("node.id!=n2"))
		s.deploy("backup", mounting("data:ro"))
		s.deploy("busy", replicas(3), constrained("node.id==n3"))
		s.wantRunning("backup", "n1")
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantRunning("db", "n3")
		s.wantRunning("backup", "n3")
	})
}

func TestDrain_leavesALargeVolumeAndNamesTheCommand(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		large := strings.Repeat("x", moveLimit+1)
		s.fill("n1", "data", large)
		s.setAvailability("n1", swarmv1.NodeSpec_DRAIN)
		s.wantWaiting("db", "on n1, which is drained", "more than 100B (--volume-move-limit)", "skep volume move data n2")
		before := s.store.View().Version()
		s.pass(10 * time.Minute)
		if writes := s.store.View().Version() - before; writes > 10 {
			s.Errorf("waiting for ten minutes took %d transactions", writes)
		}
		s.move("data", "n2")
		s.wantRunning("db", "n2")
		s.wantContent("n2", "data", large)
	})
}

func TestConstraint_movesTheDataOnlyForItsOwner(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("backup", mounting("data"), constrained("node.id==n2"))
		s.wantWaiting("backup", "on n1, which does not meet the constraints")
		s.wantRunning("db", "n1")

		s.deploy("db", mounting("data"), constrained("node.id==n3"))
		s.wantWaiting("db", "no other node can take it") // the backup could not follow
		s.deploy("db", mounting("data"), constrained("node.id!=n1"))
		s.wantRunning("db", "n2")
		s.wantRunning("backup", "n2")
		s.wantContent("n2", "data", "rows")
	})
}

func TestConstraint_movesAVolumeThatAnotherServiceOfItsStackHasClaimed(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		shop := labeled(swarmv1.LabelStack, "shop")
		s.deploy("backup", mounting("data"), shop)
		s.pass(time.Second)
		claimed := s.record("data").Node.ID
		s.deploy("db", mounting("data"), shop, constrained("node.id!="+claimed))
		s.wantRunning("backup", s.nodesOf("db")...)
	})
}

func TestMove_isRefusedIfTheReplicaCouldNotRunOnTheTarget(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "data-1", "rows")
		s.deploy("db", mounting("data-{{.Task.Slot}}"), replicas(2), func(spec *swarmv1.ServiceSpec) {
			spec.Task.Placement = &swarmv1.Placement{MaxReplicas: 1}
		})
		second := s.nodesOf("db")[1]
		err := s.startMove(replacement.MoveRequest{Volume: "data-1", To: second})
		if err == nil || !strings.Contains(err.Error(), "cannot run service db (max replicas per node") {
			s.Errorf("got %v", err)
		}
	})
}

func TestMove_keepsAnOlderCopyThatHasChangedUnseen(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.move("data", "n2")
		s.wantRunning("db", "n2")
		s.fill("n1", "data", "rows and a dump")
		s.move("data", "n1")
		s.wantRunning("db", "n2")
		s.wantFailure("has other data")
		s.wantContent("n1", "data", "rows and a dump")
	})
}
