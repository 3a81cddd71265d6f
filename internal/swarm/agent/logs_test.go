package agent_test

import (
	"context"
	"errors"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
)

type withoutLogs struct{ *sim.Executor }

func (withoutLogs) Logs(
	context.Context, *swarmv1.Task, *swarmv1.LogSubscriptionOptions, func(*swarmv1.LogMessage) error,
) error {
	return errors.New("the driver does not support reading")
}

func TestAgent_saysInTheLogThatItCannotBeRead(t *testing.T) {
	t.Parallel()
	b := newFakeManager(t)
	b.runAgent(t, "n1", "", withoutLogs{sim.New(sim.Timing{})})
	task := newTask("a")
	task.ServiceAnnotations, task.Slot = &swarmv1.Annotations{Name: "web"}, 2
	b.change("n1", func(w *fakeNode) { w.assign(task) })
	b.waitFor(t, "n1", allRun)

	b.logs.subscriptions <- &swarmv1.SubscriptionMessage{Id: "1", Selector: &swarmv1.LogSelector{TaskIds: []string{"a"}}}

	const want = "skep: cannot read the log of task web.2: the driver does not support reading\n"
	if lines := (<-b.logs.published).GetMessages(); len(lines) != 1 || string(lines[0].GetData()) != want {
		t.Errorf("got %v, want the line %q", lines, want)
	}
}
