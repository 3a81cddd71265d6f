package agent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// maxLogSubscriptions is the maximum number of concurrent log subscriptions on this node.
	// Further ones get a notice for each task.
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
			w.log.Warn("too many log subscriptions on this node; a new one is refused", "limit", maxLogSubscriptions)
		}
		open[m.GetId()] = r
		publishers.Go(func() {
			defer r.cancel()
			publish := func(context.Context) error { return r.publish(client, full) }
			if err := panics.Contain(ctx, panics.Work{Name: "publish logs"}, publish); err != nil && r.ctx.Err() == nil {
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

// publish sends the requested logs until they end or the subscription is closed. With refuse, it
// sends only the reason.
func (r *logSubscription) publish(client swarmv1.LogBrokerClient, refuse bool) error {
	stream, err := client.PublishLogs(r.ctx)
	if err != nil {
		return err
	}
	last := &swarmv1.PublishLogsMessage{SubscriptionId: r.request.GetId(), Close: true}
	if refuse {
		reason := fmt.Errorf("its node already serves %d readers", maxLogSubscriptions)
		for _, t := range r.worker.tasksWithLogs(r.request.GetSelector()) {
			last.Messages = append(last.Messages, unreadableNotice(t, reason))
		}
	} else if err := r.send(stream); err != nil {
		return err
	}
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
	var reading panics.WaitGroup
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
			return ctx.Err()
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

// knowsTasks reports whether a manager has sent the assignments. Before that, a log could lack tasks.
func (w *worker) knowsTasks() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.assigned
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

// tasksWithLogs returns the selected tasks that have a log or may soon have one, sorted by ID.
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
	slices.SortFunc(tasks, func(a, b *swarmv1.Task) int { return cmp.Compare(a.GetId(), b.GetId()) })
	return tasks
}
