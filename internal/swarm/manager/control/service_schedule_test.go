package control_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// scheduledSpec returns a job, which has no schedule if that is "".
func scheduledSpec(schedule string, change ...func(*swarmv1.ServiceSpec)) *swarmv1.ServiceSpec {
	spec := webSpec("job", change...)
	job := &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}
	spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: job}
	if schedule != "" {
		spec.Annotations.Labels = map[string]string{skeplabel.Schedule: schedule}
	}
	return spec
}

func TestUpdateService_aScheduleCountsFromItsChange(t *testing.T) {
	for _, c := range []struct {
		from, to string
		changed  bool
	}{
		{"", "@daily", true},
		{"@monthly", "@daily", true},
		{"@daily", "@daily zone=Asia/Tokyo", true},
		{"@daily missed=skip", "@daily", true},
		{"@daily", "@daily", false},
	} {
		s, done := newSwarm(t), must[*swarmv1.Service](t)
		id := s.service(t, scheduledSpec(c.from)).GetId()
		check := func(change func() (*swarmv1.Service, error)) {
			t.Helper()
			before := time.Now()
			status := done(change()).GetJobStatus()
			changed := !status.GetScheduleChangedAt().AsTime().Before(before)
			if changed != c.changed || status.GetJobIteration().GetIndex() != 0 {
				t.Errorf("%q to %q: got %v", c.from, c.to, status)
			}
		}
		check(func() (*swarmv1.Service, error) { return s.updateServiceSpec(t, id, scheduledSpec(c.to, image("b"))) })
		if c.from != "" {
			check(func() (*swarmv1.Service, error) { return s.rollBack(t, id) })
		}
	}
}

func TestUpdateService_onlyForceRunsAScheduledJob(t *testing.T) {
	s, done := newSwarm(t), must[*swarmv1.Service](t)
	id := s.service(t, scheduledSpec("@daily")).GetId()
	done(s.updateServiceSpec(t, id, scheduledSpec("@daily", func(s *swarmv1.ServiceSpec) { s.Task.ForceUpdate++ })))
	done(s.rollBack(t, id))
	done(s.rollBack(t, id))
	job := done(s.updateServiceSpec(t, id, scheduledSpec("@daily")))
	if runs := job.GetJobStatus().GetJobIteration().GetIndex(); runs != 1 {
		t.Errorf("got %d runs, want 1", runs)
	}
}

func TestSchedule_belowTheLeastIntervalWorksOnlyInStoredServices(t *testing.T) {
	s := newSwarm(t, &swarmv1.Service{Id: "id", Spec: scheduledSpec("@every 0s")})
	job := must[*swarmv1.Service](t)(s.updateServiceSpec(t, "id", scheduledSpec("@every 0s", image("b"))))
	if skeplabel.ScheduleOf(job.GetSpec()) == nil {
		t.Error("the job has lost its schedule")
	}
	_, err := s.updateServiceSpec(t, "id", scheduledSpec("@every 999ms"))
	wantError(t, err, codes.InvalidArgument, "label skep.schedule: @every 999ms: the least interval is 1s")
}

func TestListServiceStatuses_wantsNoTaskOfAJobThatIsNotDue(t *testing.T) {
	for schedule, want := range map[string]uint64{"": 1, "@daily": 0} {
		s := newSwarm(t)
		request := &swarmv1.ListServiceStatusesRequest{Services: []string{s.service(t, scheduledSpec(schedule)).GetId()}}
		answer := must[*swarmv1.ListServiceStatusesResponse](t)(s.ListServiceStatuses(t.Context(), request))
		if got := answer.GetStatuses()[0].GetDesiredTasks(); got != want {
			t.Errorf("%q: got %d desired tasks, want %d", schedule, got, want)
		}
	}
}

func TestListServiceStatuses_stillWantsAGlobalTaskThatHasFailed(t *testing.T) {
	const complete, failed, shutdown = swarmv1.TaskState_COMPLETE, swarmv1.TaskState_FAILED, swarmv1.TaskState_SHUTDOWN
	for isJob, want := range map[bool]uint64{true: 3, false: 2} {
		s := newSwarm(t)
		service := s.service(t, webSpec("web", func(spec *swarmv1.ServiceSpec) {
			spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
			if isJob {
				spec.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
			}
		}))
		drained := &swarmv1.NodeSpec{Availability: swarmv1.NodeSpec_DRAIN}
		s.add(t, &swarmv1.Node{Id: "a"}, &swarmv1.Node{Id: "b"}, &swarmv1.Node{Id: "c", Spec: drained},
			task("a1", service, 0, "a", failed, shutdown), task("a2", service, 0, "a", complete, complete),
			task("b1", service, 0, "b", failed, shutdown), task("b2", service, 0, "b", failed, shutdown),
			task("c1", service, 0, "c", failed, shutdown))
		request := &swarmv1.ListServiceStatusesRequest{Services: []string{service.GetId()}}
		got := must[*swarmv1.ListServiceStatusesResponse](t)(s.ListServiceStatuses(t.Context(), request)).GetStatuses()[0]
		if total := got.GetDesiredTasks() + got.GetCompletedTasks(); total != want {
			t.Errorf("job %v: got %v, want %d tasks in all", isJob, got, want)
		}
	}
}

func TestListServiceStatuses_countsATaskThatHasCompletedOnANodeThatWasDown(t *testing.T) {
	s := newSwarm(t)
	job := s.service(t, scheduledSpec(""))
	late := task("t1", job, 0, "a", swarmv1.TaskState_COMPLETE, swarmv1.TaskState_SHUTDOWN)
	late.JobIteration = job.GetJobStatus().GetJobIteration()
	s.add(t, &swarmv1.Node{Id: "a"}, late)

	request := &swarmv1.ListServiceStatusesRequest{Services: []string{job.GetId()}}
	got := must[*swarmv1.ListServiceStatusesResponse](t)(s.ListServiceStatuses(t.Context(), request)).GetStatuses()[0]
	if got.GetCompletedTasks() != 1 {
		t.Errorf("got %v, want one completed task", got)
	}
}
