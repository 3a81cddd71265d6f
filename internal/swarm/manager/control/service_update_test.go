package control_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestUpdateService_keepsThePreviousSpec(t *testing.T) {
	s := newSwarm(t)
	created := s.service(t, webSpec("web"))
	paused := store.Copy(created)
	paused.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED}
	s.change(t, (*store.Tx).Update, []store.Object{paused})

	updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, created.GetId(), webSpec("web", image("nginx"))))
	if updated.GetSpec().GetTask().GetContainer().GetImage() != "nginx" || !proto.Equal(updated.GetPreviousSpec(), created.GetSpec()) {
		t.Errorf("got %v", updated)
	}
	if updated.GetUpdateStatus() != nil {
		t.Error("the paused update status was kept after a new spec")
	}
	if v := updated.GetSpecVersion().GetIndex(); v != paused.GetMeta().GetVersion().GetIndex() || updated.GetPreviousSpecVersion().GetIndex() != 0 {
		t.Errorf("the spec has version %d and the previous one %d", v, updated.GetPreviousSpecVersion().GetIndex())
	}
}

func TestUpdateService_afterAPauseKeepsTheOnlyVersionThatRuns(t *testing.T) {
	for _, running := range []string{"busybox", "typo"} {
		s := newSwarm(t)
		versions := map[string]*swarmv1.Service{"busybox": s.service(t, webSpec("web"))}
		id := versions["busybox"].GetId()
		versions["typo"] = must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", image("typo"))))
		paused := store.Copy(versions["typo"])
		paused.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED}
		s.change(t, (*store.Tx).Update, []store.Object{paused})
		for _, name := range []string{"busybox", running} {
			task := tasks.Template(nil, versions[name], time.Now())
			task.Slot, task.Status.State = 1, swarmv1.TaskState_RUNNING
			tasks.SetID(task)
			s.add(t, task)
		}

		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", image("another-typo"))))
		if got := updated.GetPreviousSpec().GetTask().GetContainer().GetImage(); got != running {
			t.Errorf("with a task of %s, a rollback returns to %s", running, got)
		}
	}
}

// updatingWeb returns both versions of a service of three replicas that is updated from busybox to typo.
func updatingWeb(t *testing.T, s *swarm, state swarmv1.UpdateStatus_UpdateState) (good, bad *swarmv1.Service) {
	t.Helper()
	good = s.service(t, webSpec("web", scaledTo(3)))
	typo := webSpec("web", scaledTo(3), image("typo"))
	bad = store.Copy(must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), typo)))
	bad.UpdateStatus = &swarmv1.UpdateStatus{State: state}
	s.change(t, (*store.Tx).Update, []store.Object{bad})
	return good, bad
}

func scaledTo(replicas uint64) func(*swarmv1.ServiceSpec) {
	return func(spec *swarmv1.ServiceSpec) {
		spec.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}}
	}
}

func TestUpdateService_keepsThePreviousSpecWhileTheNewOneHasNotOpenedItsPorts(t *testing.T) {
	states := []swarmv1.UpdateStatus_UpdateState{swarmv1.UpdateStatus_PAUSED, swarmv1.UpdateStatus_UPDATING}
	for _, state := range states {
		s := newSwarm(t)
		good, bad := updatingWeb(t, s, state)
		for slot, version := range []*swarmv1.Service{good, bad} {
			task := tasks.Template(nil, version, time.Now())
			task.Slot, task.Status.State = uint64(slot+1), swarmv1.TaskState_RUNNING
			if version == bad {
				task.Status.Message = extension.Awaited.Message()
				extension.SetNotes(task, extension.TaskNotes{ReadyWithin: extension.MinReadyTimeout})
			}
			tasks.SetID(task)
			s.add(t, task)
		}
		spec := webSpec("web", scaledTo(4), image("typo"))
		scaled := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), spec))
		if got := scaled.GetPreviousSpec().GetTask().GetContainer().GetImage(); got != "busybox" {
			t.Errorf("%v: a rollback returns to %s", state, got)
		}
	}
}

func TestUpdateService_thatOnlyScalesLeavesAnUpdatePaused(t *testing.T) {
	for name, test := range map[string]struct {
		spec        *swarmv1.ServiceSpec
		staysPaused bool
	}{
		"fewer replicas":          {webSpec("web", scaledTo(2), image("typo")), true},
		"more replicas":           {webSpec("web", scaledTo(4), image("typo")), true},
		"no replicas":             {webSpec("web", scaledTo(0), image("typo")), false},
		"fewer, and a correction": {webSpec("web", scaledTo(2), image("nginx")), false},
	} {
		s := newSwarm(t)
		good, _ := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), test.spec))
		if isPaused := updated.GetUpdateStatus() != nil; isPaused != test.staysPaused {
			t.Errorf("%s: the status is %v", name, updated.GetUpdateStatus())
		}
		if test.staysPaused && !proto.Equal(updated.GetPreviousSpec(), good.GetSpec()) {
			t.Errorf("%s: a rollback returns to %v", name, updated.GetPreviousSpec())
		}
	}
}

func TestUpdateService_withTheSameSpecKeepsThePreviousOne(t *testing.T) {
	s := newSwarm(t)
	id := s.service(t, webSpec("web")).GetId()
	first := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", image("nginx"))))
	again := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", image("nginx"))))
	if again.GetMeta().GetVersion().GetIndex() == first.GetMeta().GetVersion().GetIndex() {
		t.Error("the update didn't change the version of the service")
	}
	if again.GetSpecVersion().GetIndex() != first.GetSpecVersion().GetIndex() {
		t.Error("the same spec got another spec version")
	}
	if back := must[*swarmv1.Service](t)(s.rollBack(t, id)); back.GetSpec().GetTask().GetContainer().GetImage() != "busybox" {
		t.Errorf("got %v", back.GetSpec())
	}
}

// Clients send specs without the resolved image.
func TestUpdateService_keepsTheResolvedImageWhileTasksGoOn(t *testing.T) {
	s, spec := newSwarm(t), webSpec("web")
	resolved := &swarmv1.ResolvedImage{Name: "busybox", Digest: "sha256:1"}
	spec.GetTask().GetContainer().PullOptions = &swarmv1.ContainerSpec_PullOptions{Resolved: resolved}
	id := s.service(t, spec).GetId()
	imageAfter := func(spec *swarmv1.ServiceSpec) *swarmv1.ResolvedImage {
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, spec))
		return updated.GetSpec().GetTask().GetContainer().GetPullOptions().GetResolved()
	}
	if got := imageAfter(webSpec("web")); !proto.Equal(got, resolved) {
		t.Errorf("after an update without changes, the image is %v", got)
	}
	if got := imageAfter(webSpec("web", image("nginx"))); got != nil {
		t.Errorf("after an update to another name, the image is %v", got)
	}
}

func TestUpdateService_withTheSameSpecDoesNotStopAnUpdate(t *testing.T) {
	for state, kept := range map[swarmv1.UpdateStatus_UpdateState]bool{
		swarmv1.UpdateStatus_UPDATING: true, swarmv1.UpdateStatus_ROLLBACK_STARTED: true,
		swarmv1.UpdateStatus_PAUSED: false, swarmv1.UpdateStatus_ROLLBACK_PAUSED: false,
	} {
		s := newSwarm(t)
		service := store.Copy(s.service(t, webSpec("web")))
		service.UpdateStatus = &swarmv1.UpdateStatus{State: state, StartedAt: timestamppb.Now()}
		s.change(t, (*store.Tx).Update, []store.Object{service})
		again := must[*swarmv1.Service](t)(s.updateServiceSpec(t, service.GetId(), webSpec("web")))
		if (again.GetUpdateStatus() != nil) != kept {
			t.Errorf("update status %v before an update with the same spec: got %v after it", state, again.GetUpdateStatus())
		}
	}
}

func TestUpdateService_rollsBackAndForth(t *testing.T) {
	s := newSwarm(t)
	created := s.service(t, webSpec("web"))
	_, err := s.rollBack(t, created.GetId())
	wantError(t, err, codes.FailedPrecondition, "service "+created.GetId()+" does not have a previous spec")

	updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, created.GetId(), webSpec("web", image("nginx"))))
	back := must[*swarmv1.Service](t)(s.rollBack(t, created.GetId()))
	if !proto.Equal(back.GetSpec(), created.GetSpec()) || back.GetSpecVersion().GetIndex() != created.GetSpecVersion().GetIndex() {
		t.Errorf("got %v", back)
	}
	if u := back.GetUpdateStatus(); u.GetState() != swarmv1.UpdateStatus_ROLLBACK_STARTED || u.GetMessage() != "manually requested rollback" || u.GetStartedAt() == nil {
		t.Errorf("got %v", u)
	}
	if forth := must[*swarmv1.Service](t)(s.rollBack(t, created.GetId())); !proto.Equal(forth.GetSpec(), updated.GetSpec()) {
		t.Errorf("got %v", forth.GetSpec())
	}
}

func TestUpdateService_refuses(t *testing.T) {
	s := newSwarm(t)
	created := s.service(t, webSpec("web"))
	id, version := created.GetId(), created.GetMeta().GetVersion()
	global := func(spec *swarmv1.ServiceSpec) { spec.Mode = &swarmv1.ServiceSpec_Global{} }
	for _, c := range []struct {
		name string
		req  *swarmv1.UpdateServiceRequest
		code codes.Code
		want string
	}{
		{"another name", &swarmv1.UpdateServiceRequest{ServiceId: id, ServiceVersion: version, Spec: webSpec("api")}, codes.Unimplemented, "renaming services is not supported"},
		{"another mode", &swarmv1.UpdateServiceRequest{ServiceId: id, ServiceVersion: version, Spec: webSpec("web", global)}, codes.Unimplemented, "service mode change is not allowed"},
		{"no spec", &swarmv1.UpdateServiceRequest{ServiceId: id, ServiceVersion: version}, codes.InvalidArgument, "a spec must be provided"},
		{"no version", &swarmv1.UpdateServiceRequest{ServiceId: id, Spec: webSpec("web")}, codes.InvalidArgument, "the version of the service must be provided"},
		{"an old version", &swarmv1.UpdateServiceRequest{ServiceId: id, ServiceVersion: &swarmv1.Version{}, Spec: webSpec("web")}, codes.Aborted, "update out of sequence"},
		{"an unknown rollback", &swarmv1.UpdateServiceRequest{ServiceId: id, ServiceVersion: version, Rollback: 7}, codes.InvalidArgument, "unknown kind of rollback: 7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := s.UpdateService(t.Context(), c.req)
			wantError(t, err, c.code, c.want)
		})
	}
}

// Clients may write lists in any order, and may write defaults or omit them.
func TestUpdateService_withTheSameEffectKeepsThePreviousSpec(t *testing.T) {
	s := newSwarm(t)
	env := func(env ...string) func(*swarmv1.ServiceSpec) {
		return func(spec *swarmv1.ServiceSpec) { spec.Task.GetContainer().Env = env }
	}
	auth := func(auth string) func(*swarmv1.ServiceSpec) {
		return func(spec *swarmv1.ServiceSpec) {
			spec.Task.GetContainer().PullOptions = &swarmv1.ContainerSpec_PullOptions{RegistryAuth: auth}
		}
	}
	id := s.service(t, webSpec("web")).GetId()
	first := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", env("A=1", "B=2"))))
	again := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", env("B=2", "A=1"))))
	if !proto.Equal(again.GetPreviousSpec(), first.GetPreviousSpec()) || again.GetSpecVersion().GetIndex() != first.GetSpecVersion().GetIndex() {
		t.Errorf("got %v", again)
	}
	if got := again.GetSpec().GetTask().GetContainer().GetEnv()[0]; got != "B=2" {
		t.Errorf("the first environment variable is %s, want B=2", got)
	}
	renewed := must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", env("B=2", "A=1"), auth("new"))))
	if !proto.Equal(renewed.GetPreviousSpec(), first.GetPreviousSpec()) || renewed.GetSpecVersion().GetIndex() == first.GetSpecVersion().GetIndex() {
		t.Errorf("after an update of the credentials: got %v", renewed)
	}
}

func TestUpdateService_runsAJobAgainThatChangedOrFailed(t *testing.T) {
	job := func(spec *swarmv1.ServiceSpec) {
		spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 2}}
	}
	label := func(spec *swarmv1.ServiceSpec) { spec.Annotations.Labels = map[string]string{"a": "b"} }
	force := func(spec *swarmv1.ServiceSpec) { spec.Task.ForceUpdate++ }
	scheduled := func(spec *swarmv1.ServiceSpec) {
		spec.Annotations.Labels = map[string]string{skeplabel.Schedule: "0 3 * * *"}
	}
	fewer := func(spec *swarmv1.ServiceSpec) { spec.GetReplicatedJob().TotalCompletions = 1 }
	defaults := func(spec *swarmv1.ServiceSpec) {
		spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ON_FAILURE, Delay: durationpb.New(5 * time.Second)}
	}
	for _, c := range []struct {
		name   string
		state  swarmv1.TaskState // of its first task
		wanted swarmv1.TaskState
		change func(*swarmv1.ServiceSpec)
		again  bool
	}{
		{"no change", complete, complete, nil, false},
		{"no change while it runs", running, complete, nil, false},
		{"defaults were written out", complete, complete, defaults, false},
		{"the service got a label", complete, complete, label, false},
		{"it is forced", complete, complete, force, true},
		{"another image", complete, complete, image("nginx"), true},
		{"fewer completions", complete, complete, fewer, true},
		{"it has failed", swarmv1.TaskState_FAILED, complete, nil, true},
		{"it has a schedule", complete, complete, scheduled, false},
		{"it has a schedule and another image", complete, complete, func(spec *swarmv1.ServiceSpec) { scheduled(spec); image("nginx")(spec) }, false},
		{"it has a schedule and is forced", complete, complete, func(spec *swarmv1.ServiceSpec) { scheduled(spec); force(spec) }, true},
		{"it was stopped", swarmv1.TaskState_SHUTDOWN, swarmv1.TaskState_SHUTDOWN, nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t)
			created := s.service(t, webSpec("job", job))
			if created.GetJobStatus().GetLastExecution() == nil {
				t.Error("the job has no last execution")
			}
			s.add(t, task("t", created, 1, "n", c.state, c.wanted))
			options := []func(*swarmv1.ServiceSpec){job}
			if c.change != nil {
				options = append(options, c.change)
			}
			updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, created.GetId(), webSpec("job", options...)))
			if again := updated.GetJobStatus().GetJobIteration().GetIndex() == 1; again != c.again {
				t.Errorf("the job runs again: %v, want %v", again, c.again)
			}
		})
	}
}

// Nothing would ever complete the status of a rollback: a job is run again, not updated.
func TestUpdateService_rollsAJobBackWithoutAnUpdate(t *testing.T) {
	s := newSwarm(t)
	job := func(spec *swarmv1.ServiceSpec) {
		spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 2}}
	}
	id := s.service(t, webSpec("job", job)).GetId()
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("job", job, image("nginx"))))
	back := must[*swarmv1.Service](t)(s.rollBack(t, id))
	if back.GetUpdateStatus() != nil || back.GetJobStatus().GetJobIteration().GetIndex() != 2 {
		t.Errorf("got %v, %v", back.GetUpdateStatus(), back.GetJobStatus())
	}
}

func TestUpdateService_toNoReplicasAndBackStaysPausedIfAReplicaHadThePreviousVersion(t *testing.T) {
	s := newSwarm(t)
	good, _ := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
	s.add(t, tasks.New(nil, good, 1, "", time.Now()))
	for _, replicas := range []uint64{0, 3} {
		spec := webSpec("web", scaledTo(replicas), image("typo"))
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), spec))
		if !swarmv1.UpdatePaused(updated) || !proto.Equal(updated.GetPreviousSpec(), good.GetSpec()) {
			t.Fatalf("with %d replicas, got %v", replicas, updated)
		}
	}
}

func TestUpdateService_staysPausedIfTheAutoscalerOverridesTheReplicas(t *testing.T) {
	autoscaled := func(s *swarmv1.ServiceSpec) {
		s.Annotations.Labels = map[string]string{skeplabel.Autoscale: "2-10 cpu=70%"}
		s.Task.Resources = &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{NanoCpus: 1e9}}
	}
	for replicas, want := range map[uint64]bool{0: true, 3: false, 5: true} {
		s := newSwarm(t)
		paused := store.Copy(s.service(t, webSpec("web", scaledTo(3), autoscaled)))
		paused.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED}
		s.change(t, (*store.Tx).Update, []store.Object{paused})
		spec := webSpec("web", scaledTo(replicas), autoscaled)
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, paused.GetId(), spec))
		if got := swarmv1.UpdatePaused(updated); got != want {
			t.Errorf("from 3 to %d replicas: paused is %t, want %t", replicas, got, want)
		}
	}
}

func TestUpdateService_toNoReplicasAndBackStaysPausedIfTheOnlyVersionHasNeverWorked(t *testing.T) {
	s := newSwarm(t)
	good, bad := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
	crashing := tasks.New(nil, bad, 1, "", time.Now())
	extension.SetNotes(crashing, extension.TaskNotes{Restarts: 1, EarlyEnds: 1})
	s.add(t, crashing)
	for _, replicas := range []uint64{0, 3} {
		spec := webSpec("web", scaledTo(replicas), image("typo"))
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), spec))
		if !swarmv1.UpdatePaused(updated) || !proto.Equal(updated.GetPreviousSpec(), good.GetSpec()) {
			t.Fatalf("with %d replicas, got %v", replicas, updated)
		}
	}
}

func TestUpdateService_keepsThePreviousSpecWhileTheNewOneFitsNowhere(t *testing.T) {
	s := newSwarm(t)
	good, bad := updatingWeb(t, s, swarmv1.UpdateStatus_UPDATING)
	waiting := tasks.New(nil, bad, 1, "", time.Now())
	waiting.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: extension.NoNodeWait("", "").Text}
	s.add(t, tasks.New(nil, good, 1, "", time.Now()), waiting)
	updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), webSpec("web", scaledTo(3), image("next"))))
	if !proto.Equal(updated.GetPreviousSpec(), good.GetSpec()) {
		t.Errorf("the previous spec is %v", updated.GetPreviousSpec())
	}
}
