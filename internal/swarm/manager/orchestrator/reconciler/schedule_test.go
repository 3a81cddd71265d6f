package reconciler

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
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

// The clock of the next leader is some minutes behind.
func TestSchedule_isNotRepeatedByALeaderWithASlowClock(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.pass(time.Hour)
	w.work()
	w.finish(1)
	w.now = w.now.Add(-5 * time.Minute)
	w.pass(30 * time.Minute)
	w.expectRuns(1, "01:00:00")
	w.pass(time.Hour)
	w.expectRuns(2, "02:00:00")
}

// A leader fails after it has stored the new run, and before it has created the task.
func TestSchedule_theNextLeaderContinuesARun(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.now = w.now.Add(time.Hour)
	w.plan()
	w.expect()
	w.now = w.now.Add(5 * time.Minute)
	w.work()
	w.expectRuns(1, "01:00:00")
	w.expectJob(1, 0)
}

// A task ends while there is no leader, and its report arrives after the next run was due.
func TestSchedule_catchesUpAfterALateReport(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.pass(time.Hour)
	w.work()
	w.now = w.now.Add(59 * time.Minute)
	ended := w.report(w.of(0), stateComplete)
	w.now = w.now.Add(3 * time.Minute)
	ended.Status.AppliedAt = timestamppb.New(w.now)
	w.settle()
	w.expectRuns(2, "02:02:00")
}

func TestSchedule_countsFromItsChange(t *testing.T) {
	w := newScheduled(t, "0 23 * * *")
	w.pass(12 * time.Hour)
	w.updateJob(func(s *swarmv1.ServiceSpec) { s.Annotations.Labels[skeplabel.Schedule] = "0 3 * * *" })
	w.service.JobStatus.ScheduleChangedAt = timestamppb.New(w.now)
	w.pass(14 * time.Hour)
	w.expectRuns(0, "")
	w.pass(time.Hour)
	w.expectRuns(1, "03:00:00")
}

func TestSchedule_everyCountsFromTheLastRun(t *testing.T) {
	for schedule, second := range map[string]string{
		"@every 1h":                 "02:10:00",
		"@every 1h missed=skip":     "02:10:00",
		"@every 1h running=replace": "02:00:00",
	} {
		w := newScheduled(t, schedule)
		w.pass(time.Hour)
		w.expectRuns(1, "01:00:00")
		w.work()
		w.pass(10 * time.Minute)
		w.finish(1)
		w.pass(time.Hour)
		w.expectRuns(2, second)
	}
}

// updateJob updates a job with a schedule, which does not begin a run.
func (w *swarm) updateJob(change func(*swarmv1.ServiceSpec)) {
	status := w.service.GetJobStatus()
	w.updateSpec(change)
	w.service.JobStatus = status
}

func TestSchedule_anUpdateAppliesToTheNextRun(t *testing.T) {
	once := &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
	for name, change := range map[string]func(*swarmv1.ServiceSpec){
		"image":       newImage,
		"restarts":    func(s *swarmv1.ServiceSpec) { s.Task.Restart = nil },
		"completions": func(s *swarmv1.ServiceSpec) { s.GetReplicatedJob().TotalCompletions++ },
	} {
		for _, result := range []swarmv1.TaskState{stateComplete, stateFailed} {
			t.Run(name+" "+result.String(), func(t *testing.T) {
				w := newScheduled(t, "0 * * * *")
				w.service.Spec.Task.Restart = once
				w.pass(time.Hour)
				w.work()
				w.report(w.of(0), result)
				w.pass(time.Minute)
				w.updateJob(change)
				w.pass(time.Minute)
				if len(w.tasks) != 1 {
					t.Fatalf("the update has started a task:\n%s", w)
				}
				w.pass(time.Hour)
				w.expectRuns(2, "02:00:00")
				if w.of(0).GetSpec() != w.service.GetSpec().GetTask() {
					t.Error("the next run has the old spec")
				}
			})
		}
	}
}

func TestSchedule_anUpdateDuringARunLosesNoLaterRun(t *testing.T) {
	for name, run := range map[string]func(*swarm){
		"its task waits for a node": func(w *swarm) { w.updateJob(newImage) },
		"its task waits for a restart": func(w *swarm) {
			w.work()
			w.pass(time.Minute)
			w.report(w.of(0), stateFailed)
			w.work()
			w.updateJob(newImage)
		},
		"its task fails for good": func(w *swarm) {
			w.work()
			w.updateJob(func(s *swarmv1.ServiceSpec) {
				s.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
			})
			w.work()
			w.expectJob(1, 0)
			w.report(w.of(0), stateFailed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newScheduled(t, "0 * * * *")
			w.pass(time.Hour)
			run(w)
			w.work()
			w.pass(time.Minute)
			w.work()
			if w.count(stateRunning) > 0 && w.of(0).GetSpec() != w.service.GetSpec().GetTask() {
				t.Errorf("a task has started with the old spec:\n%s", w)
			}
			w.finish(1)
			w.pass(time.Hour)
			w.expectRuns(2, "02:00:00")
		})
	}
}

func TestSchedule_onEachNode(t *testing.T) {
	w := newScheduled(t, "0 * * * *")
	w.service.Spec.Mode = globalJob().GetMode()
	w.changeNode("a", down)
	w.pass(70 * time.Minute)
	w.changeNode("a", up) // it makes up for its run
	w.work()
	w.finish(1)
	w.nodes = append(w.nodes, readyNode("b")) // it waits for the next one
	w.work()
	w.expectJob(0, 1)
	w.pass(time.Hour)
	w.work()
	w.expectJob(2, 1)
}

// failFor fails each attempt of a job as soon as it runs, and returns their number.
func (w *swarm) failFor(d time.Duration) (attempts int) {
	for end := w.now.Add(d); w.now.Before(end); w.pass(time.Second) {
		if w.work(); w.count(swarmv1.TaskState_RUNNING) > 0 {
			w.report(w.of(0), swarmv1.TaskState_FAILED)
			w.settle()
			attempts++
		}
	}
	return attempts
}

func TestSchedule_aFailingRunBacksOffUpToAnHourOrItsNextTime(t *testing.T) {
	for schedule, perHour := range map[string]int{"0 3 * * *": 1, "*/10 3-23 * * *": 6} {
		w := newScheduled(t, schedule)
		w.pass(3 * time.Hour)
		if got := w.failFor(2 * time.Minute); got != 5 {
			t.Errorf("%s: %d attempts in two minutes, want 5", schedule, got)
		}
		w.failFor(2 * time.Hour)
		if got := w.failFor(time.Hour); got != perHour {
			t.Errorf("%s: %d attempts in the third hour, want %d", schedule, got, perHour)
		}
		corrected := proto.CloneOf(w.service) // the run stays the same
		newImage(corrected.GetSpec())
		corrected.SpecVersion = &swarmv1.Version{Index: w.service.GetSpecVersion().GetIndex() + 1}
		w.service = corrected
		if w.failFor(10*time.Second) == 0 {
			t.Errorf("%s: a correction waits for the backoff:\n%s", schedule, w)
		}
	}
}
