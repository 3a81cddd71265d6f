package reconciler

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

// newScheduled returns a swarm at midnight with a job of one task.
func newScheduled(t *testing.T, schedule string) *swarm {
	spec := job(1, 1)
	spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{skeplabel.Schedule: schedule}}
	w := newSwarm(t, spec, "a")
	w.service.Meta = &swarmv1.Meta{CreatedAt: timestamppb.New(w.now)}
	return w
}

// expectRuns fails the test unless a number of runs have begun, the last one at a time of the day.
func (w *swarm) expectRuns(runs uint64, last string) {
	w.t.Helper()
	status := w.service.GetJobStatus()
	if got := status.GetLastExecution().AsTime().Format("15:04:05"); status.GetJobIteration().GetIndex() != runs || runs > 0 && got != last {
		w.t.Fatalf("%s: %d runs, the last at %s; want %d, the last at %s\n%s", w.now.Format("15:04"), status.GetJobIteration().GetIndex(), got, runs, last, w)
	}
}

func TestSchedule_runsAJobByTheClock(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.pass(59 * time.Minute)
	w.expectRuns(0, "")
	w.expect()
	w.pass(5 * time.Minute)
	w.expectRuns(1, "01:00:00")
	w.work()
	w.expectJob(1, 0)
	w.finish(1)
	w.pass(time.Hour)
	w.expectRuns(2, "02:00:00")
	w.work()
	w.expectJob(1, 1)
}

func TestSchedule_whileTheLastRunGoesOn(t *testing.T) {
	for _, test := range []struct {
		schedule          string
		runs              uint64
		last, lastAtThree string
	}{
		{"0 * * * *", 1, "01:00:00", "03:00:00"},
		{"0 * * * * running=replace", 2, "02:00:00", "03:00:00"},
	} {
		w := newScheduled(t, test.schedule)
		w.pass(time.Hour)
		w.work()
		w.pass(90 * time.Minute)
		w.expectRuns(test.runs, test.last)
		w.work()
		w.finish(1)
		w.expectRuns(test.runs, test.last) // not at once
		w.pass(time.Hour)
		w.expectRuns(test.runs+1, test.lastAtThree)
	}
}

// For some hours there is no leader, and so no plan.
func TestSchedule_afterMissedRuns(t *testing.T) {
	for schedule, runs := range map[string]uint64{"0 * * * *": 1, "0 * * * * missed=skip": 0} {
		w := newScheduled(t, schedule)
		w.now = w.now.Add(5*time.Hour + 10*time.Minute)
		w.settle()
		w.expectRuns(runs, "05:10:00")
		w.work()
		w.finish(1)
		w.pass(50 * time.Minute)
		w.expectRuns(runs+1, "06:00:00")
	}
}

// A run that has failed for good does not hold up the next one.
func TestSchedule_afterAFailure(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.service.Spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
	w.pass(time.Hour)
	w.work()
	w.report(w.of(0), stateFailed)
	w.pass(time.Hour)
	w.expectRuns(2, "02:00:00")
}

// The clock of an earlier leader was a day ahead.
func TestSchedule_afterALeaderWithAWrongClock(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.service.JobStatus.LastExecution = timestamppb.New(w.now.Add(24 * time.Hour))
	w.work()
	w.finish(1)
	w.expectRuns(1, "00:00:00")
	w.work()
	w.finish(1)
	w.pass(time.Hour)
	w.expectRuns(2, "01:00:00")
}
