package volumecontroller_test

import (
	"testing"
	"time"
)

func TestMove_keepsAnOlderCopyOfDataThatWasGivenUp(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.move("data", "n2")
		s.wantRunning("db", "n2")
		s.setUp("n2", false)
		s.pass(time.Second)
		if err := s.giveUp("data"); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n3")
		s.move("data", "n1")
		s.pass(time.Minute)
		s.wantFailure("has other data")
		s.wantContent("n1", "data", "rows")
	})
}

func TestGiveUp_ofOneOfTwoVolumesNamesTheOther(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", "data", "rows")
		s.fill("n1", "wal", "log")
		s.deploy("db", mounting("data", "wal"))
		s.wantRunning("db", "n1")
		s.setUp("n1", false)
		s.pass(time.Second)
		if err := s.giveUp("data"); err != nil {
			s.Fatal(err)
		}
		s.wantWaiting("db", "wal on n1, which is down", "skep volume give-up wal")
		s.setUp("n1", true)
		s.wantWaiting("db", "data, which was given up, and the home of the volume wal has an older copy", "skep volume use data n1")
	})
}

func TestMove_keepsAnOlderCopyThatWasWrittenTo(t *testing.T) {
	for name, write := range map[string]func(*swarm){
		"by a task": func(s *swarm) {
			s.deploy("other", mounting("data"), leaving(), constrained("node.id==n1"))
			s.wantRunning("other", "n1")
			s.remove("other")
		},
		"by another container": func(s *swarm) {
			s.engines.change("n1", func(d *disk) { d.writers = []string{"psql"} })
			s.pass(time.Second)
			s.engines.change("n1", func(d *disk) { d.writers = nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.database("n1")
				s.move("data", "n2")
				s.wantRunning("db", "n2")
				write(s)
				s.fill("n1", "data", "other rows")
				s.move("data", "n1")
				s.pass(time.Minute)
				s.wantFailure("has other data")
				s.wantContent("n1", "data", "other rows")
			})
		})
	}
}

func TestGiveUp_avoidsTheTargetOfAnUndoneMoveWhileItMayStillInstall(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1", constrained("node.id!=n3"))
		s.engines.change("n2", func(d *disk) { d.stalls = true })
		s.move("data", "n2")
		s.pass(settleTime)
		s.engines.change("n2", func(d *disk) { d.silent = true })
		s.removeNode("n1")
		s.wantWaiting("db", "was removed")
		s.mustGiveUp("data")
		s.wantWaiting("db", "given up")
		s.engines.change("n2", func(d *disk) { d.silent = false })
		s.wantRunning("db", "n2")
		s.engines.change("n2", func(d *disk) {
			if len(d.staged) > 0 {
				s.Errorf("n2 could still install %v", d.staged)
			}
		})
	})
}

func TestReader_withAVolumeOfItsOwnDoesNotStayOnAnOlderCopy(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("backup", mounting("data:ro", "dump"))
		s.wantRunning("backup", "n1")
		s.move("data", "n2")
		s.wantWaiting("backup", "lacks the volume data: that is on n2", "skep volume move dump n2")
		s.move("dump", "n2")
		s.wantRunning("backup", "n2")
	})
}

func TestReader_thatBecomesAWriterDoesNotKeepItsCopy(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.database("n1")
		s.deploy("backup", mounting("data:ro"), leaving(), constrained("node.id==n2"))
		s.wantRunning("backup", "n2")
		s.resign()
		s.deploy("backup", mounting("data"))
		s.lead()
		s.wantRunning("backup", "n1")
		if own := s.record("data").SeparateCopy("backup"); own != nil {
			s.Errorf("it has a copy of its own: %+v", own)
		}
	})
}
