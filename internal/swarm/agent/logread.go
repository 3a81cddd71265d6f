package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/model/logcursor"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// readAhead is how many lines of each task wait to be merged. Its reader is blocked then.
	readAhead = 8
	// recentLines is how many lines at the end of a log are searched for a time before the whole log is.
	recentLines = 2000
)

var errNotRecent = errors.New("the time is before the last lines of the log")

// readTasks sends the logs of the selected tasks to lines.
func (r *logSubscription) readTasks(ctx context.Context, lines chan<- *swarmv1.LogMessage) {
	r.worker.setSubscribed(r, true)
	defer r.worker.setSubscribed(r, false)
	for !r.worker.knowsTasks() {
		if !r.waitForTasks(ctx) {
			return
		}
	}
	if r.request.GetOptions().GetFollow() {
		r.followTasks(ctx, lines)
	} else {
		r.mergeTasks(ctx, lines)
	}
}

// waitForTasks blocks until there may be new tasks. It returns false if ctx is canceled.
func (r *logSubscription) waitForTasks(ctx context.Context) bool {
	select {
	case <-r.taskStarted:
		return true
	case <-ctx.Done():
		return false
	}
}

// followTasks sends lines as they are written. Tasks that start later are read from their first line.
func (r *logSubscription) followTasks(ctx context.Context, lines chan<- *swarmv1.LogMessage) {
	var readers panics.WaitGroup
	defer readers.Wait()
	started := map[string]bool{}
	for _, id := range r.request.GetCompleteTaskIds() {
		started[id] = true
	}
	start := func(tail int64) {
		for _, t := range r.worker.tasksWithLogs(r.request.GetSelector()) {
			if !started[t.GetId()] {
				started[t.GetId()] = true
				readers.Go(func() { r.readTask(ctx, t, tail, lines) })
			}
		}
	}
	start(r.request.GetOptions().GetTail())
	for r.waitForTasks(ctx) {
		start(0)
	}
}

// mergeTasks sends the lines that exist now, merged by time. The lines of each task keep their order.
func (r *logSubscription) mergeTasks(ctx context.Context, lines chan<- *swarmv1.LogMessage) {
	type taskLog struct {
		next *swarmv1.LogMessage // nil at the end
		rest chan *swarmv1.LogMessage
	}
	var readers panics.WaitGroup
	defer readers.Wait()
	var logs []*taskLog
	for _, t := range r.worker.tasksWithLogs(r.request.GetSelector()) {
		l := &taskLog{rest: make(chan *swarmv1.LogMessage, readAhead)}
		logs = append(logs, l)
		readers.Go(func() {
			defer close(l.rest)
			r.readTask(ctx, t, r.request.GetOptions().GetTail(), l.rest)
		})
	}
	for _, l := range logs {
		l.next = <-l.rest
	}
	for {
		logs = slices.DeleteFunc(logs, func(l *taskLog) bool { return l.next == nil })
		if len(logs) == 0 {
			return
		}
		oldest := slices.MinFunc(logs, func(a, b *taskLog) int {
			return a.next.GetTimestamp().AsTime().Compare(b.next.GetTimestamp().AsTime())
		})
		if sendLine(ctx, lines, oldest.next) != nil {
			return
		}
		oldest.next = <-oldest.rest
	}
}

func sendLine(ctx context.Context, lines chan<- *swarmv1.LogMessage, l *swarmv1.LogMessage) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case lines <- l:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// readTask sends the log of one task, or a notice that it cannot be read.
func (r *logSubscription) readTask(ctx context.Context, t *swarmv1.Task, tail int64, lines chan<- *swarmv1.LogMessage) {
	from, asked := logContext(t), r.request.GetOptions()
	t, _ = r.worker.expandTemplates(t)
	since, read := asked.GetSince(), r.worker.exec.Logs
	if at := r.request.GetTaskSince()[t.GetId()]; at != nil {
		since, tail, read = at, 0, r.worker.resumeLog
	}
	var cursor logcursor.Cursor
	emit := func(l *swarmv1.LogMessage) error {
		if isNew, _ := cursor.Advance(l); !isNew {
			return nil
		}
		l.Context = from
		return sendLine(ctx, lines, l)
	}
	err := retry(ctx, isPermanent, func() error {
		options := &swarmv1.LogSubscriptionOptions{Streams: asked.GetStreams(), Follow: asked.GetFollow(), Since: since, Tail: tail}
		if !cursor.IsZero() {
			options.Since, options.Tail = timestamppb.New(cursor.Since(since.AsTime())), 0
			cursor.Rewind()
		}
		return read(ctx, t, options, emit)
	})
	if err == nil || ctx.Err() != nil {
		return
	}
	r.worker.log.Warn("reading a task's logs failed; the rest is missing", "task", t.GetId(), "err", err)
	if !errdefs.IsNotFound(err) { // else its container was just removed
		_ = sendLine(ctx, lines, unreadableNotice(t, err)) // fails only if ctx is canceled
	}
}

// resumeLog is like the executor's Logs, for a Since that is probably recent. An engine searches a log for a time
// from its beginning, which may take minutes, but finds its last lines at once.
func (w *worker) resumeLog(ctx context.Context, t *swarmv1.Task, o *swarmv1.LogSubscriptionOptions, emit func(*swarmv1.LogMessage) error) error {
	if o.GetSince().GetSeconds() == 0 {
		return w.exec.Logs(ctx, t, o, emit)
	}
	skipped, found := false, false
	recent := &swarmv1.LogSubscriptionOptions{Streams: o.GetStreams(), Follow: o.GetFollow(), Tail: -recentLines - 1}
	err := w.exec.Logs(ctx, t, recent, func(l *swarmv1.LogMessage) error {
		found = found || !l.GetTimestamp().AsTime().Before(o.GetSince().AsTime())
		switch {
		case !found:
			skipped = true
			return nil
		case !skipped:
			return errNotRecent
		}
		return emit(l)
	})
	if errors.Is(err, errNotRecent) {
		return w.exec.Logs(ctx, t, o, emit)
	}
	return err
}

func logContext(t *swarmv1.Task) *swarmv1.LogContext {
	return &swarmv1.LogContext{ServiceId: t.GetServiceId(), NodeId: t.GetNodeId(), TaskId: t.GetId()}
}

// unreadableNotice returns err as a line, because the protocol has no errors of single tasks.
func unreadableNotice(t *swarmv1.Task, err error) *swarmv1.LogMessage {
	return &swarmv1.LogMessage{
		Context: logContext(t), Timestamp: timestamppb.Now(), Stream: swarmv1.LogStream_LOG_STREAM_STDERR, Notice: true,
		Data: fmt.Appendf(nil, "skep: cannot read the log of task %s: %v\n", tasks.Name(t), err),
	}
}
