package dispatcher

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestStartTime_countsOnlyTheWayFromTheStartToReadiness(t *testing.T) {
	type report struct {
		second    int64
		state     swarmv1.TaskState
		readiness extension.Readiness
	}
	const pulling, starting, running = swarmv1.TaskState_PREPARING, swarmv1.TaskState_STARTING, swarmv1.TaskState_RUNNING
	for name, c := range map[string]struct {
		reports []report
		want    time.Duration
	}{
		"a slow pull":       {[]report{{1, pulling, 0}, {90, starting, 0}, {90, running, extension.Ready}}, 0},
		"a health check":    {[]report{{1, starting, 0}, {11, starting, 0}, {26, running, extension.Ready}}, 25 * time.Second},
		"late ports":        {[]report{{1, starting, 0}, {3, running, extension.Awaited}, {9, running, extension.Ready}}, 8 * time.Second},
		"no ports for days": {[]report{{1, running, extension.Awaited}, {300_000, running, extension.Awaited}}, 0},
		"a later notice":    {[]report{{1, running, extension.Ready}, {500, running, extension.Ready}}, 0},
		"a clock set back":  {[]report{{50, starting, 0}, {1, running, extension.Ready}}, 0},
	} {
		task := &swarmv1.Task{}
		for _, r := range c.reports {
			previous := task.GetStatus()
			task.Status = &swarmv1.TaskStatus{State: r.state, Timestamp: timestamppb.New(time.Unix(r.second, 0))}
			if r.state == running {
				task.Status.Message = r.readiness.Message()
			}
			addStartTime(task, previous)
		}
		if got := extension.NotesOf(task).StartTime; got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
