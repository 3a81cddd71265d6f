package model

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestService_problemIsTheMostFrequentReason(t *testing.T) {
	type at struct {
		slot           int
		state, desired swarm.TaskState
		err            string
	}
	for name, test := range map[string]struct {
		replicas uint64
		tasks    []at // of a slot, the newest first
		want     string
	}{
		"all run":                        {1, []at{{1, "running", "running", ""}, {1, "failed", "shutdown", "exit 1"}}, ""},
		"pending":                        {3, []at{{1, "running", "running", ""}, {2, "pending", "running", "no node"}, {3, "pending", "running", "no node"}}, "no node"},
		"the more frequent":              {3, []at{{1, "failed", "shutdown", "exit 1"}, {2, "pending", "running", "no node"}, {3, "pending", "running", "no node"}}, "no node"},
		"restarted after a failure":      {1, []at{{1, "preparing", "running", ""}, {1, "failed", "shutdown", "exit 1"}}, "exit 1"},
		"updated":                        {1, []at{{1, "preparing", "running", ""}, {1, "shutdown", "shutdown", ""}, {1, "failed", "shutdown", "exit 1"}}, ""},
		"failed, and not started again":  {1, []at{{1, "failed", "shutdown", "exit 1"}}, "exit 1"},
		"failed before it was scaled":    {1, []at{{1, "running", "running", ""}, {2, "failed", "shutdown", "exit 1"}}, ""},
		"rejected, with nothing running": {0, []at{{1, "rejected", "shutdown", "no such image"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(&View{})
			s := swarm.Service{ID: "s"}
			s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &test.replicas}
			c.setService("s", &s)
			for i, x := range test.tasks {
				task := swarm.Task{ID: string(rune('a' + i)), ServiceID: "s", Slot: x.slot, DesiredState: x.desired, Status: swarm.TaskStatus{State: x.state, Err: x.err}}
				task.CreatedAt = time.Unix(int64(-i), 0)
				c.setTask(newTaskState(new(extension.Classified(task))))
			}
			if got := c.viewServices()[0].Problem; got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestService_keepsTheProblemUntilARestartedTaskHasSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(&View{})
		s := swarm.Service{ID: "s"}
		s.Spec.Mode.Global = &swarm.GlobalService{}
		c.setService("s", &s)
		for id, status := range map[string]swarm.TaskStatus{"old": {State: "failed", Err: "exit 1"}, "new": {State: "running", Timestamp: time.Now()}} {
			task := swarm.Task{ID: id, ServiceID: "s", NodeID: "n", DesiredState: "shutdown", Status: status}
			if id == "new" {
				task.DesiredState, task.CreatedAt = "running", time.Now()
			}
			c.setTask(newTaskState(new(extension.Classified(task))))
		}
		if got := c.viewServices()[0]; got.Problem != "exit 1" || got.Running != 1 {
			t.Errorf("right after the restart: %+v", got)
		}
		time.Sleep(time.Until(c.expires))
		if got := c.viewServices()[0]; got.Problem != "" || !c.expires.IsZero() {
			t.Errorf("later: %+v", got)
		}
	})
}

func TestUpdate_countsNewTasks(t *testing.T) {
	c := newCluster(&View{})
	replicas, started := uint64(3), time.Unix(100, 0)
	s := swarm.Service{ID: "s", UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, StartedAt: &started}}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	c.setService("s", &s)
	for i, state := range []swarm.TaskState{"running", "running", "preparing"} {
		task := swarm.Task{ID: string(rune('a' + i)), ServiceID: "s", Slot: i + 1, DesiredState: "running", Status: swarm.TaskStatus{State: state}}
		task.CreatedAt = started.Add(time.Duration(i-1) * time.Second)
		c.setTask(newTaskState(new(extension.Classified(task))))
	}
	if u := c.viewServices()[0].Update; u.Done != 1 || u.All != 3 {
		t.Errorf("got %d of %d, want 1 of 3", u.Done, u.All)
	}
}

func TestCompareNames(t *testing.T) {
	sorted := []string{"", "n", "n1", "n2", "n10", "n10a", "n10b", "o1"}
	for i, a := range sorted {
		for j, b := range sorted {
			if got := compareNames(a, b); got < 0 != (i < j) || got > 0 != (i > j) {
				t.Errorf("compareNames(%q, %q) = %d", a, b, got)
			}
		}
	}
}

func TestService_ofAJobShowsItsCurrentRunAndSlotZero(t *testing.T) {
	c := newCluster(&View{})
	job := swarm.Service{ID: "s", JobStatus: &swarm.JobStatus{JobIteration: swarm.Version{Index: 2}}}
	job.Spec.Name, job.Spec.Mode.ReplicatedJob = "backup", &swarm.ReplicatedJob{}
	c.setService("s", &job)
	for i, x := range []struct {
		run            uint64
		node           string
		state, desired swarm.TaskState
	}{{1, "a", "complete", "complete"}, {2, "b", "failed", "shutdown"}, {2, "a", "complete", "complete"}} {
		task := swarm.Task{ID: string(rune('a' + i)), ServiceID: "s", NodeID: x.node, DesiredState: x.desired}
		task.JobIteration, task.CreatedAt = &swarm.Version{Index: x.run}, time.Unix(int64(i), 0)
		task.Status.State = x.state
		c.setTask(newTaskState(new(extension.Classified(task))))
	}
	got := c.viewServices()[0]
	if got.Completed != 1 || got.Problem != "" || got.Tasks[0].Name != "backup.0" {
		t.Errorf("got %d completed tasks, the problem %q and the name %s; want 1, none and backup.0",
			got.Completed, got.Problem, got.Tasks[0].Name)
	}
}

func TestPorts_haveTheAddressesThatTheyAreBoundTo(t *testing.T) {
	s := &swarm.Service{ID: "s"}
	s.Spec.Labels = map[string]string{"skep.publish": "127.0.0.1:53/udp,[::1]:81,10.0.0.5:81"}
	s.Endpoint.Ports = []swarm.PortConfig{
		{PublishedPort: 53, TargetPort: 53, Protocol: "udp"}, {PublishedPort: 53, TargetPort: 53}, {PublishedPort: 81, TargetPort: 80},
	}
	for isSkep, want := range map[bool]string{
		true:  "[127.0.0.1:53->53/udp (not public) 53->53/tcp 10.0.0.5:81->80/tcp [::1]:81->80/tcp (not public)]",
		false: "[53->53/udp 53->53/tcp 81->80/tcp]", // Docker's managers ignore the label
	} {
		if got := fmt.Sprint(convertService(s, nil, isSkep).Ports); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
