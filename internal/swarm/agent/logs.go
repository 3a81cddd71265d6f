package agent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// maxLogSubscriptions is the maximum number of concurrent log subscriptions on this node.
	// Further ones get an empty log.
	maxLogSubscriptions = 200
	// maxLines and maxLogBytes limit one message. The last line may exceed maxLogBytes. The
	// tasks' log readers are blocked while it is sent.
	maxLines    = 500
	maxLogBytes = 256 << 10
)

// serveLogs receives log subscriptions from a manager, and publishes the logs of this node's
// tasks to them.
func (w *worker) serveLogs(ctx context.Context, client swarmv1.LogBrokerClient) error {
	ctx, cancel := context.WithCancel(ctx)
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer cancel()
	stream, err := client.ListenSubscriptions(ctx, &swarmv1.ListenSubscriptionsRequest{})
	if err != nil {
		return fmt.Errorf("subscribe to log requests: %w", err)
	}
	open := map[string]*logSubscription{}
	for {
		m, err := stream.Recv()
		if status.Code(err) == codes.Unimplemented {
			return nil // this manager has no log broker
		}
		if err != nil {
			return fmt.Errorf("receive log requests: %w", err)
		}
		existing := open[m.GetId()]
		if m.GetClose() && existing != nil {
			existing.cancel()
		}
		if m.GetClose() || existing != nil {
			continue
		}
		maps.DeleteFunc(open, func(_ string, r *logSubscription) bool { return r.ctx.Err() != nil })
		r := &logSubscription{worker: w, request: m, taskStarted: wake.New()}
		r.ctx, r.cancel = context.WithCancel(ctx)
		full := len(open) >= maxLogSubscriptions
		if full {
			w.log.Warn("too many log subscriptions on this node; a new one gets an empty log", "limit", maxLogSubscriptions)
		}
		open[m.GetId()] = r
		publishers.Go(func() {
			defer r.cancel()
			if err := r.publish(client, full); err != nil && r.ctx.Err() == nil {
				w.log.Warn("log subscription ended early; some log lines were not sent", "err", err)
			}
		})
	}
}

// logSubscription is a client's request for logs of this node's tasks.
type logSubscription struct {
	worker      *worker
	request     *swarmv1.SubscriptionMessage
	ctx         context.Context
	cancel      context.CancelFunc
	taskStarted wake.Signal // another task has started
}

// publish sends the requested logs until they end or the subscription is closed. With empty, it
// sends only the end of the log.
func (r *logSubscription) publish(client swarmv1.LogBrokerClient, empty bool) error {
	stream, err := client.PublishLogs(r.ctx)
	if err != nil {
		return err
	}
	if !empty {
		if err := r.send(stream); err != nil {
			return err
		}
	}
	last := &swarmv1.PublishLogsMessage{SubscriptionId: r.request.GetId(), Close: true}
	if err := stream.Send(last); err != nil {
		_, err := stream.CloseAndRecv()
		return err
	}
	_, err = stream.CloseAndRecv()
	return err
}

func (r *logSubscription) send(stream grpc.ClientStreamingClient[swarmv1.PublishLogsMessage, swarmv1.PublishLogsResponse]) error {
	ctx, cancel := context.WithCancel(r.ctx)
	lines, done := make(chan *swarmv1.LogMessage), make(chan struct{})
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	reading.Go(func() {
		defer close(done)
		r.readTasks(ctx, lines)
	})
	for {
		var first *swarmv1.LogMessage
		select {
		case first = <-lines:
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
		m := &swarmv1.PublishLogsMessage{SubscriptionId: r.request.GetId(), Messages: batchLines(first, lines)}
		if err := stream.Send(m); err != nil {
			_, err = stream.CloseAndRecv() // returns the reason
			return err
		}
	}
}

// batchLines returns first and all lines that can be received without blocking, up to the limits
// of one message.
func batchLines(first *swarmv1.LogMessage, lines <-chan *swarmv1.LogMessage) []*swarmv1.LogMessage {
	all, size := []*swarmv1.LogMessage{first}, len(first.GetData())
	for len(all) < maxLines && size < maxLogBytes {
		select {
		case l := <-lines:
			all, size = append(all, l), size+len(l.GetData())
		default:
			return all
		}
	}
	return all
}

// readTasks reads the logs of all selected tasks. With Follow, it includes tasks that start
// later.
func (r *logSubscription) readTasks(ctx context.Context, lines chan<- *swarmv1.LogMessage) {
	r.worker.setSubscribed(r, true)
	defer r.worker.setSubscribed(r, false)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	started := map[string]bool{}
	for {
		for _, t := range r.worker.tasksWithLogs(r.request.GetSelector()) {
			if started[t.GetId()] {
				continue
			}
			started[t.GetId()] = true
			tasks.Go(func() { r.readTask(ctx, t, lines) })
		}
		if !r.request.GetOptions().GetFollow() {
			return
		}
		select {
		case <-r.taskStarted:
		case <-ctx.Done():
			return
		}
	}
}

func (r *logSubscription) readTask(ctx context.Context, t *swarmv1.Task, lines chan<- *swarmv1.LogMessage) {
	from := &swarmv1.LogContext{ServiceId: t.GetServiceId(), NodeId: t.GetNodeId(), TaskId: t.GetId()}
	t, _ = r.worker.expandTemplates(t)
	asked := r.request.GetOptions()
	since, tail := asked.GetSince(), asked.GetTail()
	emit := func(l *swarmv1.LogMessage) error {
		l.Context = from
		select {
		case lines <- l:
			// Where to resume if the engine is unavailable for a while.
			since, tail = timestamppb.New(l.GetTimestamp().AsTime().Add(1)), 0
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	err := retry(ctx, isPermanent, func() error {
		options := &swarmv1.LogSubscriptionOptions{Streams: asked.GetStreams(), Follow: asked.GetFollow(), Since: since, Tail: tail}
		return r.worker.exec.Logs(ctx, t, options, emit)
	})
	if err == nil || ctx.Err() != nil {
		return
	}
	r.worker.log.Warn("reading a task's logs failed; the rest is missing", "task", t.GetId(), "err", err)
	if !errdefs.IsNotFound(err) { // else its container was just removed
		// The protocol has no errors of single tasks. emit fails only if ctx is canceled.
		text := fmt.Sprintf("skep: cannot read the log of this task: %v\n", err)
		_ = emit(&swarmv1.LogMessage{
			Timestamp: timestamppb.Now(), Stream: swarmv1.LogStream_LOG_STREAM_STDERR, Data: []byte(text),
		})
	}
}

// setSubscribed adds a subscription to those notified of new tasks, or removes it.
func (w *worker) setSubscribed(r *logSubscription, on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if on {
		w.subscriptions[r] = true
	} else {
		delete(w.subscriptions, r)
	}
}

// notifySubscriptions makes subscriptions look for newly started tasks. w.mu is held.
func (w *worker) notifySubscriptions() {
	for r := range w.subscriptions {
		r.taskStarted.Notify()
	}
}

// tasksWithLogs returns the selected tasks that have a log or may soon have one.
func (w *worker) tasksWithLogs(s *swarmv1.LogSelector) []*swarmv1.Task {
	w.mu.Lock()
	defer w.mu.Unlock()
	var tasks []*swarmv1.Task
	for _, c := range w.tasks {
		t, state := c.task, c.status.GetState()
		wanted := slices.Contains(s.GetTaskIds(), t.GetId()) || slices.Contains(s.GetServiceIds(), t.GetServiceId()) ||
			slices.Contains(s.GetNodeIds(), t.GetNodeId())
		runs := state == swarmv1.TaskState_STARTING || state == swarmv1.TaskState_RUNNING
		if wanted && !c.unassigned && (runs || c.status.GetContainer() != nil) {
			tasks = append(tasks, t)
		}
	}
	return tasks
}
