package volumecontroller_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// restoreDuringMove stops the leader in the middle of a move from n1 to n3, and restores it.
func (s *swarm) restoreDuringMove(since func()) {
	s.Helper()
	s.database("n1")
	if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n3", Replace: true}); err != nil {
		s.Fatal(err)
	}
	s.pass(copyTime / 2)
	s.restore(since)
}

// restore stops the leader, calls since, and starts a leader with the record as a restore leaves it.
func (s *swarm) restore(since func()) {
	s.Helper()
	s.resign()
	since()
	s.do(func(tx *store.Tx) error {
		r := records.Get(tx.View, "data")
		r.MarkRestored(time.Now())
		return records.Put(tx, r)
	})
	s.lead()
}

func TestRestore_doesNotRepeatAMoveThatHasFinishedSinceTheBackup(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.restoreDuringMove(func() { s.fill("n3", "data", "newer rows") })
		s.pass(2 * copyTime)
		s.wantWaiting("db", "has data on n3 and n1")
		s.wantContent("n3", "data", "newer rows")
	})
}

func TestRestore_usesTheSourceOfAMoveThatNeverArrived(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.restoreDuringMove(func() {})
		s.wantRunning("db", "n1")
		if r := s.record("data"); r.State != localvolume.Placed || len(r.Copies) > 0 {
			s.Errorf("the record is %+v", r)
		}
	})
}

// failTask does what the node of db reports if it no longer has the task.
func (s *swarm) failTask() {
	s.do(func(tx *store.Tx) error {
		failed := store.Copy(s.wanted("db")[0])
		failed.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
		return tx.Update(failed)
	})
}

func TestRestore_waitsForAChoiceIfAVolumeHasMovedSinceTheBackup(t *testing.T) {
	for _, hasMovedBefore := range []bool{false, true} {
		inSwarm(t, func(s *swarm) {
			if hasMovedBefore {
				s.database("n3")
				if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n1"}); err != nil {
					s.Fatal(err)
				}
				s.wantRunning("db", "n1")
			} else {
				s.database("n1")
			}
			s.restore(func() { s.fill("n3", "data", "newer rows") })
			s.pass(time.Second)
			s.failTask()

			s.wantWaiting("db", "n1", "n3", "skep volume use")
			s.use("data", "n3")
			s.wantRunning("db", "n3")
		})
	}
}

func TestRestore_needsNoChoiceIfTheVolumeHasStayed(t *testing.T) {
	t.Run("its task has failed", func(t *testing.T) {
		inSwarm(t, func(s *swarm) {
			s.database("n3")
			if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n1"}); err != nil {
				s.Fatal(err)
			}
			s.wantRunning("db", "n1")
			s.restore(s.failTask)
			s.wantRunning("db", "n1")
		})
	})
}

func TestRestore_letsATaskRunOnBesideOtherData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.restore(func() { s.fill("n3", "data", "unrelated") })
		s.wantRunning("db", "n1")
		s.failTask()
		s.wantWaiting("db", "has data on n3 and n1")
	})
}

// restoreRecord puts an earlier version of a record back, as a restore does.
func (s *swarm) restoreRecord(r *localvolume.Record) {
	s.deploy("db", mounting("data"), replicas(0))
	s.pass(time.Second)
	s.restore(func() { s.do(func(tx *store.Tx) error { return records.Put(tx, r) }) })
	s.deploy("db", mounting("data"))
}

func TestRestore_noticesAMoveToANodeThatItCannotAsk(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		backup := s.record("data")
		s.move("data", "n3")
		s.wantRunning("db", "n3")
		s.setUp("n3", false)
		s.engines.change("n3", func(d *disk) { d.remove("data") }) // the restored manager has never seen it
		s.restoreRecord(backup)
		s.wantWaiting("db", "vanished from n1, or is no longer the same copy")
		s.resign()
		s.fill("n3", "data", "newer rows")
		s.setUp("n3", true)
		s.lead()
		s.wantWaiting("db", "has data on n3 and n1")
	})
}

func TestRestore_adoptsTheOnlyCopy(t *testing.T) {
	for _, wasGivenUp := range []bool{false, true} {
		inSwarm(t, func(s *swarm) {
			s.database("n1")
			backup := s.record("data")
			if wasGivenUp {
				backup.GiveUp(time.Now())
			}
			s.move("data", "n3")
			s.wantRunning("db", "n3")
			s.engines.change("n1", func(d *disk) { d.remove("data") })
			s.restoreRecord(backup)
			s.wantRunning("db", "n3")
		})
	}
}

func TestRestore_checksAVolumeWithoutATask(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("db", mounting("data"), replicas(0))
		s.pass(time.Minute)
		s.restore(func() { s.fill("n3", "data", "newer rows") })
		s.pass(time.Second)
		if r := s.record("data"); r.State != localvolume.Ambiguous {
			s.Errorf("the record is %+v, want a choice", r)
		}
	})
}

func TestRestore_waitsForTheEngineOfANodeThatIsUp(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.engines.change("n3", func(d *disk) { d.silent = true })
		s.restore(s.failTask)
		s.wantWaiting("db", "on n3, where the engine does not answer")
		s.engines.change("n3", func(d *disk) { d.silent = false })
		s.wantRunning("db", "n1")
	})
}

func TestRecord_isVerifiedWhenANodeThatCouldNotBeAskedCan(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.do(func(tx *store.Tx) error { return tx.Create(&swarmv1.Node{Id: "engine"}) })
		s.fill("n1", "data", "old rows")
		s.deploy("db", mounting("data"), replicas(0))
		s.pass(time.Minute)

		s.resign()
		s.join("n4", "n4")
		s.fill("n4", "data", "new rows")
		s.lead()
		s.deploy("db", mounting("data"))
		s.wantWaiting("db", "n1", "n4", "skep volume use")
	})
}

func TestRecord_doesNotTrustTheHistoryOfASlotThatDockerHasScaledAway(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.resign()
		s.fill("n1", "data", "old rows")
		s.fill("n2", "data", "new rows")
		s.deploy("db", mounting("data"), replicas(0))
		s.do(func(tx *store.Tx) error {
			older := tasks.New(nil, tx.Services.Get("db"), 1, "n1", time.Now())
			older.DesiredState = swarmv1.TaskState_SHUTDOWN
			older.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
			return tx.Create(older)
		})
		s.lead()
		s.pass(time.Minute)

		s.deploy("db", mounting("data"))
		s.wantWaiting("db", "n1", "n2", "skep volume use")
	})
}

func TestRestore_doesNotReturnToAGivenUpCopyWhenTheOtherNodesAreRemoved(t *testing.T) {
	// giveUpN2 leaves the current data on n1.
	giveUpN2 := func(s *swarm) {
		s.database("n2")
		s.setUp("n2", false)
		s.wantWaiting("db", "n2")
		s.fill("n1", "data", "newer rows")
		s.use("data", "n1")
		s.wantRunning("db", "n1")
	}
	t.Run("its machine has joined again", func(t *testing.T) {
		inSwarm(t, func(s *swarm) {
			giveUpN2(s)
			s.restore(func() {
				s.setUp("n1", false)
				s.join("again", "n2")
				s.fill("again", "data", "rows")
				for _, id := range []string{"n2", "again"} {
					s.changeNode(id, func(n *swarmv1.Node) {
						n.Status = &swarmv1.NodeStatus{State: n.GetStatus().GetState(), Addr: "10.0.0.2"}
					})
				}
			})
			s.pass(time.Minute)
			s.removeNode("n2")
			s.removeNode("n1")
			s.wantWaiting("db", "skep volume use")
		})
	})
	t.Run("two other copies may have been current", func(t *testing.T) {
		inSwarm(t, func(s *swarm) {
			giveUpN2(s)
			s.setUp("n2", true)
			s.restore(func() {
				s.fill("n3", "data", "newest rows")
				s.setUp("n1", false)
			})
			s.wantWaiting("db", "skep volume use")
			s.removeNode("n1")
			s.removeNode("n3")
			s.wantWaiting("db", "skep volume use")
		})
	})
}
