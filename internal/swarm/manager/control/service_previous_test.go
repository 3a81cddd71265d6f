package control_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestUpdateService_explainsARollbackToARemovedNetwork(t *testing.T) {
	s := newSwarm(t)
	network := createNetwork(t, s, "back")
	id := s.service(t, webSpec("web", onNetworks("back"))).GetId()
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web")))
	s.remove(t, network)
	const rest = " not found: the previous version of service web uses it, and it has been removed, so the service " +
		"cannot be rolled back; a new network with the same name does not count. Set the previous values with " +
		"docker service update (docker service inspect shows them as PreviousSpec), or deploy them again"

	_, err := s.rollBack(t, id)
	wantError(t, err, codes.NotFound, "network "+network.GetId()+rest)

	s.add(t, &swarmv1.Task{Id: "old", ServiceId: id, Networks: []*swarmv1.NetworkAttachment{{Network: network}}})
	createNetwork(t, s, "back")
	_, err = s.rollBack(t, id)
	wantError(t, err, codes.NotFound, "network back ("+network.GetId()+")"+rest)
}

func TestUpdateService_ofASingleReplicaKeepsThePreviousSpecIfTheNewOneHasNeverWorked(t *testing.T) {
	for name, test := range map[string]struct {
		state swarmv1.TaskState
		notes extension.TaskNotes
		want  string
	}{
		"never listened":    {swarmv1.TaskState_RUNNING, extension.TaskNotes{ReadyWithin: time.Minute}, "busybox"},
		"has just crashed":  {swarmv1.TaskState_FAILED, extension.TaskNotes{UpdateFailed: true}, "busybox"},
		"always crashed":    {swarmv1.TaskState_READY, extension.TaskNotes{Restarts: 3, EarlyEnds: 3}, "busybox"},
		"has worked before": {swarmv1.TaskState_READY, extension.TaskNotes{Restarts: 3, EarlyEnds: 1}, "typo"},
	} {
		s := newSwarm(t)
		good, bad := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
		task := tasks.Template(nil, bad, time.Now())
		task.Slot, task.Status.State, task.Status.Message = 1, test.state, extension.Awaited.Message()
		extension.SetNotes(task, test.notes)
		tasks.SetID(task)
		s.add(t, task)
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), webSpec("web", image("third"))))
		if got := updated.GetPreviousSpec().GetTask().GetContainer().GetImage(); got != test.want {
			t.Errorf("%s: a rollback returns to %s, want %s", name, got, test.want)
		}
	}
}

func TestUpdateService_remembersAFailedVersionAfterItsStatusIsGone(t *testing.T) {
	type change = func(*swarmv1.ServiceSpec)
	none := func(*swarmv1.ServiceSpec) {}
	label := func(s *swarmv1.ServiceSpec) { s.Annotations.Labels = map[string]string{"a": "b"} }
	for name, test := range map[string]struct {
		changes []change
		then    string // what becomes of the task after the changes
		want    string
	}{
		"a retry":          {changes: []change{none}, want: "busybox"},
		"two changes":      {changes: []change{label, scaledTo(4)}, want: "busybox"},
		"no replicas":      {changes: []change{scaledTo(0)}, then: "removed", want: "busybox"},
		"it has recovered": {changes: []change{none}, then: "ready", want: "typo"},
	} {
		s := newSwarm(t)
		good, bad := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
		task := tasks.Template(nil, bad, time.Now())
		task.Slot, task.Status.State = 1, swarmv1.TaskState_READY
		extension.SetNotes(task, extension.TaskNotes{Restarts: 3, EarlyEnds: 3})
		tasks.SetID(task)
		s.add(t, task)
		for _, c := range test.changes {
			must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), webSpec("web", scaledTo(3), image("typo"), c)))
		}
		switch test.then {
		case "removed":
			s.remove(t, task)
		case "ready":
			task = store.Copy(task)
			task.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Message: extension.Ready.Message()}
			s.change(t, (*store.Tx).Update, []store.Object{task})
		}
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), webSpec("web", image("third"))))
		if got := updated.GetPreviousSpec().GetTask().GetContainer().GetImage(); got != test.want {
			t.Errorf("%s: a rollback returns to %s, want %s", name, got, test.want)
		}
	}
}

func TestUpdateService_takesAnAddedReplicaWithClosedPortsForWorkingOnlyIfNoneMustGetReady(t *testing.T) {
	for answerWithin, want := range map[time.Duration]string{time.Minute: "busybox", 0: "typo"} {
		s := newSwarm(t)
		good, bad := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
		for i, notes := range []extension.TaskNotes{{ReadyWithin: answerWithin}, {}} {
			task := tasks.Template(nil, bad, time.Now().Add(-time.Hour))
			task.Slot, task.Status.State = uint64(i+1), swarmv1.TaskState_RUNNING
			task.Status.Message = extension.Awaited.Message()
			extension.SetNotes(task, notes)
			tasks.SetID(task)
			s.add(t, task)
		}
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), webSpec("web", image("third"))))
		if got := updated.GetPreviousSpec().GetTask().GetContainer().GetImage(); got != want {
			t.Errorf("with %v to answer, a rollback returns to %s, want %s", answerWithin, got, want)
		}
	}
}

func TestUpdateService_thatReplacesNoTaskLetsAnUpdateGoOn(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*swarmv1.ServiceSpec)
		goesOn bool
	}{
		"fewer replicas": {scaledTo(1), true},
		"more replicas":  {scaledTo(5), true},
		"a label":        {func(s *swarmv1.ServiceSpec) { s.Annotations.Labels = map[string]string{"a": "b"} }, true},
		"no replicas":    {scaledTo(0), false},
		"an image":       {image("nginx"), false},
	} {
		s := newSwarm(t)
		good, _ := updatingWeb(t, s, swarmv1.UpdateStatus_UPDATING)
		spec := webSpec("web", scaledTo(3), image("typo"), test.change)
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), spec))
		if goesOn := updated.GetUpdateStatus() != nil; goesOn != test.goesOn {
			t.Errorf("%s: the status is %v", name, updated.GetUpdateStatus())
		}
		if previous := updated.GetPreviousSpec().GetTask().GetContainer().GetImage(); test.goesOn && previous != "busybox" {
			t.Errorf("%s: a rollback returns to %s", name, previous)
		}
	}
}

func TestUpdateService_ofASingleReplicaReturnsToAVersionThatHasRecoveredFromACrash(t *testing.T) {
	for readiness, uptime := range map[extension.Readiness]time.Duration{extension.Ready: 0, extension.Started: 20 * time.Second} {
		s := newSwarm(t)
		good, bad := updatingWeb(t, s, swarmv1.UpdateStatus_PAUSED)
		task := tasks.Template(nil, bad, time.Now().Add(-uptime))
		task.Slot, task.Status.State, task.Status.Message = 1, swarmv1.TaskState_RUNNING, readiness.Message()
		extension.SetNotes(task, extension.TaskNotes{Restarts: 1, EarlyEnds: 1})
		tasks.SetID(task)
		s.add(t, task)
		updated := must[*swarmv1.Service](t)(s.updateServiceSpec(t, good.GetId(), webSpec("web", image("third"))))
		if got := updated.GetPreviousSpec().GetTask().GetContainer().GetImage(); got != "typo" {
			t.Errorf("%q: a rollback returns to %s", readiness.Message(), got)
		}
	}
}
