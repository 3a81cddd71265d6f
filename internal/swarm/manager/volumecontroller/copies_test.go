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
