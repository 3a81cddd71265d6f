//go:build linux

package executor_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
)

// readLogs returns the logs of a task, with the first letter of the stream's name
// before each line.
func readLogs(t *testing.T, e executor.Executor, task *swarmv1.Task, o *swarmv1.LogSubscriptionOptions) string {
	t.Helper()
	var all strings.Builder
	must(t, e.Logs(timeoutContext(t), task, o, func(m *swarmv1.LogMessage) error {
		if age := time.Since(m.GetTimestamp().AsTime()); age < -stepTimeout || age > stepTimeout {
			t.Errorf("a line is %s old", age)
		}
		if all.Len() > 0 && !strings.HasSuffix(all.String(), "\n") && string(m.GetData()) == "\n" {
			return all.WriteByte('\n') // the executor completes the last line
		}
		fmt.Fprintf(&all, "%s %s", strings.ToLower(m.GetStream().String()[len("LOG_STREAM_STD"):])[:1], m.GetData())
		for _, a := range m.GetAttrs() {
			fmt.Fprintf(&all, " %s=%s\n", a.GetKey(), a.GetValue())
		}
		return nil
	}))
	return all.String()
}

func logs(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	spam := task("spam", "spam", "11")
	spam.Spec.LogDriver = &swarmv1.Driver{Name: "json-file", Options: map[string]string{"labels": "com.docker.swarm.service.name"}}
	must(t, e.Prepare(ctx, spam, nil))
	must(t, startError(e.Start(ctx, spam)))
	must(t, e.Wait(ctx, spam))
	const attr = " com.docker.swarm.service.name=spam\n"
	for _, test := range []struct {
		name string
		o    *swarmv1.LogSubscriptionOptions
		want string
	}{
		{"the last line", &swarmv1.LogSubscriptionOptions{Tail: -2}, "o line 11\n" + attr},
		{"errors", &swarmv1.LogSubscriptionOptions{Streams: []swarmv1.LogStream{swarmv1.LogStream_LOG_STREAM_STDERR}}, "e error 10\n" + attr},
		{"nothing", &swarmv1.LogSubscriptionOptions{Tail: -1}, ""},
		{"nothing that is new", &swarmv1.LogSubscriptionOptions{Since: timestamppb.Now()}, ""},
		{"an ended task, followed", &swarmv1.LogSubscriptionOptions{Tail: -2, Follow: true}, "o line 11\n" + attr},
	} {
		got := readLogs(t, e, spam, test.o)
		// The engine reads both streams concurrently, so either may have the
		// last line.
		if late := "e error 10\n" + attr; got != test.want && (test.o.GetTail() != -2 || got != late) {
			t.Errorf("%s: %q, not %q", test.name, got, test.want)
		}
	}
	if all := readLogs(t, e, spam, nil); strings.Count(all, "line") != 10 || strings.Count(all, "error") != 1 {
		t.Errorf("all: %q", all)
	}
	must(t, e.Remove(ctx, spam))
	if got := readLogs(t, e, spam, &swarmv1.LogSubscriptionOptions{Follow: true}); got != "" {
		t.Errorf("a removed task has the logs %q", got)
	}
}

// longLines checks that lines which the engine splits are joined again, with and
// without a terminal.
func longLines(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	long := strings.Repeat("x", 16<<10) + strings.Repeat("y", 16<<10) + "z"
	for name, terminal := range map[string]bool{"plain": false, "terminal": true} {
		wordy := task(name, "echo", long)
		wordy.Spec.GetContainer().Tty = terminal
		must(t, e.Prepare(ctx, wordy, nil))
		must(t, startError(e.Start(ctx, wordy)))
		must(t, e.Wait(ctx, wordy))
		if got := strings.ReplaceAll(readLogs(t, e, wordy, nil), "\r", ""); got != "o "+long+"\n" {
			t.Errorf("%s: %d bytes, not %d: %.60q…", name, len(got), len(long)+3, got)
		}
		must(t, e.Remove(ctx, wordy))
	}
}

// followedLogs checks that following logs can begin before the task starts, and ends
// with the task.
func followedLogs(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	tick := task("tick", "tick", "10ms")
	must(t, e.Prepare(ctx, tick, nil))
	lines := make(chan string)
	ended := make(chan error, 1)
	go func() {
		ended <- e.Logs(ctx, tick, &swarmv1.LogSubscriptionOptions{Follow: true}, func(m *swarmv1.LogMessage) error {
			select {
			case lines <- string(m.GetData()):
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	}()
	must(t, startError(e.Start(ctx, tick)))
	for i := 1; i <= 3; i++ {
		if got, want := <-lines, fmt.Sprintf("tick %d\n", i); got != want {
			t.Fatalf("line %q, not %q", got, want)
		}
	}
	go func() { _ = e.Stop(ctx, tick) }()
	for {
		select {
		case <-lines:
			continue
		case err := <-ended:
			must(t, err)
		}
		break
	}
	must(t, e.Remove(ctx, tick))
}
