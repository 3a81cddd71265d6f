package agent

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestReconnectDelay_onlyInLargeSwarmsThatLostAManager(t *testing.T) {
	lost := fmt.Errorf("receive assignments: %w", status.Error(codes.Unavailable, "EOF"))
	for _, c := range []struct {
		nodes       int
		err         error
		least, most time.Duration
	}{
		{0, lost, 0, 0},
		{5, lost, 0, 10 * time.Millisecond},
		{3000, lost, 2 * time.Second, 5 * time.Second},
		{50_000, lost, time.Second, 5 * time.Second},
		{3000, errHeartbeatTimeout, 0, 0}, // the node is about to be down
	} {
		if got := reconnectDelay(c.nodes, c.err); got < c.least || got > c.most {
			t.Errorf("%d nodes, %v: got %v, want %v to %v", c.nodes, c.err, got, c.least, c.most)
		}
	}
}

func TestAwaitStarts_endsWithTheLastStartOrAtItsLimit(t *testing.T) {
	for start, want := range map[time.Duration]time.Duration{time.Millisecond: time.Millisecond, time.Minute: maxReportDelay} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWorker(Config{}), time.Now()
			w.usedSlots = 1
			time.AfterFunc(start, func() {
				w.updateAll(func() { w.usedSlots = 0 })
				w.reportWake.Notify()
			})
			if w.awaitStarts(t.Context()); time.Since(began) != want {
				t.Errorf("with a start of %v, reports waited for %v, want %v", start, time.Since(began), want)
			}
		})
	}
}
