package model

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestService_thatAUserHasStoppedLacksNothing(t *testing.T) {
	for name, test := range map[string]struct {
		isSkep bool
		task   swarm.TaskState
		want   bool
	}{
		"stopped after a failure":      {true, swarm.TaskStateFailed, true},
		"a task still runs":            {true, swarm.TaskStateRunning, false},
		"Docker does not obey a label": {false, swarm.TaskStateFailed, false},
	} {
		c := withService()
		if test.isSkep {
			c.api.watch = &skepclient.Lines[skepclient.WatchLine]{}
		}
		spec := &swarm.Service{ID: "s"}
		spec.Spec.Labels = map[string]string{skeplabel.Stop: "true"}
		spec.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(2))}
		c.setService("s", spec)
		pass(c, "t", time.Now(), "exit 1", test.task)
		s := c.viewServices()[0]
		lacksNothing := s.Desired == 0 && s.Problem == ""
		if s.Stopped != test.want || lacksNothing != test.want {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}
