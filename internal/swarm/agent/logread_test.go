package agent_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
)

// numberedLogs gives each task a line for each second from 1 to last.
type numberedLogs struct {
	*sim.Executor
	last       int64
	wholeReads atomic.Int32
}

func (e *numberedLogs) Logs(_ context.Context, t *swarmv1.Task, o *swarmv1.LogSubscriptionOptions, emit func(*swarmv1.LogMessage) error) error {
	first := max(1, o.GetSince().GetSeconds())
	if o.GetTail() == 0 {
		e.wholeReads.Add(1)
	} else {
		first = max(first, e.last+o.GetTail()+2)
	}
	for i := first; i <= e.last; i++ {
		err := emit(&swarmv1.LogMessage{Timestamp: &timestamppb.Timestamp{Seconds: i}, Data: fmt.Appendf(nil, "%s%d\n", t.GetId(), i)})
		if err != nil {
			return err
		}
	}
	return nil
}

// requestLogs runs the tasks a and b, and sends a request for the logs of their service.
func requestLogs(t *testing.T, exec *numberedLogs, request *swarmv1.SubscriptionMessage) *fakeManager {
	t.Parallel()
	b := newFakeManager(t)
	exec.Executor = sim.New(sim.Timing{})
	b.runAgent(t, "n1", "", exec)
	b.change("n1", func(w *fakeNode) { w.assign(newTask("a")); w.assign(newTask("b")) })
	b.waitFor(t, "n1", allRun)
	request.Id, request.Selector = "1", &swarmv1.LogSelector{ServiceIds: []string{"s1"}}
	b.logs.subscriptions <- request
	return b
}

// linesUpTo returns the published lines up to last or the end of the log.
func (b *fakeManager) linesUpTo(last string) string {
	var lines []string
	for {
		m := <-b.logs.published
		for _, l := range m.GetMessages() {
			lines = append(lines, strings.TrimSpace(string(l.GetData())))
		}
		if m.GetClose() || lines[len(lines)-1] == last {
			return strings.Join(lines, " ")
		}
	}
}

func TestAgent_mergesPastLinesFromThePositionOfEachTask(t *testing.T) {
	exec := &numberedLogs{last: 3000}
	since := map[string]*timestamppb.Timestamp{"a": {Seconds: 11}, "b": {Seconds: 2999}}
	got := requestLogs(t, exec, &swarmv1.SubscriptionMessage{TaskSince: since}).linesUpTo("")
	if len(strings.Fields(got)) != 2992 || !strings.HasSuffix(got, "a2998 a2999 b2999 a3000 b3000") {
		t.Errorf("got %s", got)
	}
	if n := exec.wholeReads.Load(); n != 1 {
		t.Errorf("the engine searched %d whole logs, want only that of a", n)
	}
}

func TestAgent_followsNewTasksFromTheirFirstLine(t *testing.T) {
	b := requestLogs(t, &numberedLogs{last: 3}, &swarmv1.SubscriptionMessage{
		Options: &swarmv1.LogSubscriptionOptions{Follow: true, Tail: -2}, CompleteTaskIds: []string{"a"},
	})
	got := b.linesUpTo("b3")
	b.change("n1", func(w *fakeNode) { w.assign(newTask("c")) })
	if got += " " + b.linesUpTo("c3"); got != "b3 c1 c2 c3" {
		t.Errorf("got %s", got)
	}
}
