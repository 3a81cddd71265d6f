// Package sim simulates task execution in memory, so that one process can simulate thousands of
// nodes. An [Executor] is one node's engine. Like a real engine, it may outlive its agent.
package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// Timing sets the duration of operations. Its functions are called once per operation, possibly
// concurrently. Operations whose function is nil take no time.
type Timing struct {
	Prepare, Start, Stop func() time.Duration
}

// Executor simulates the engine of one node.
type Executor struct {
	timing Timing

	mu    sync.Mutex
	tasks map[string]*container // by task ID; guarded by mu, including the containers' fields
}

type container struct {
	started chan struct{} // closed when the container is started or removed
	ended   chan struct{} // nil before the start; closed when the container exits
	err     error         // the result of Wait; set before ended is closed
	exited  bool          // ended is closed
	// startedAt is the time of its log line in Unix nanoseconds; set together with ended.
	startedAt int64
}

var _ executor.Executor = (*Executor)(nil)

// New returns an engine without tasks.
func New(timing Timing) *Executor {
	return &Executor{timing: timing, tasks: map[string]*container{}}
}

// Running returns the IDs of all running tasks, in no particular order.
func (e *Executor) Running() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var ids []string
	for id, c := range e.tasks {
		if c.ended != nil && !c.exited {
			ids = append(ids, id)
		}
	}
	return ids
}

// End makes a task exit: successfully if err is nil, else with an [executor.ExitError]. It
// returns false if the task is not running.
func (e *Executor) End(taskID string, err error) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.tasks[taskID].end(err)
}

// end sets the result and closes ended. The lock is held.
func (c *container) end(err error) bool {
	if c == nil || c.ended == nil || c.exited {
		return false
	}
	c.err, c.exited = err, true
	close(c.ended)
	return true
}

// kill ends a container that is being removed. The lock is held. It must be called only once.
func (c *container) kill() {
	if c != nil && c.ended == nil {
		close(c.started)
	}
	c.end(&executor.ExitError{Code: 137})
}

// Ping implements [executor.Executor].
func (e *Executor) Ping(context.Context) error { return nil }

// Configure implements [executor.Executor].
func (e *Executor) Configure(context.Context, *swarmv1.Node) error { return nil }

// Prepare implements [executor.Executor].
func (e *Executor) Prepare(ctx context.Context, task *swarmv1.Task, _ []executor.File) error {
	if err := simulateDelay(ctx, e.timing.Prepare); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.tasks[task.GetId()] == nil {
		e.tasks[task.GetId()] = &container{started: make(chan struct{})}
	}
	return nil
}

// Notice implements [executor.Executor]. A simulated engine has no images.
func (e *Executor) Notice(context.Context, *swarmv1.Task) (string, error) { return "", nil }

// ForeignWriter implements [executor.Executor]. A simulated engine has only the tasks of its node.
func (e *Executor) ForeignWriter(context.Context, *swarmv1.Task) (*executor.Writer, error) {
	return nil, nil
}

// Start implements [executor.Executor]. Tasks are ready at once.
func (e *Executor) Start(ctx context.Context, task *swarmv1.Task) (extension.Readiness, error) {
	if err := simulateDelay(ctx, e.timing.Start); err != nil {
		return extension.Started, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.tasks[task.GetId()]
	if c == nil {
		return extension.Started, errNoContainer(task)
	}
	if c.ended == nil {
		c.ended, c.startedAt = make(chan struct{}), time.Now().UnixNano()
		close(c.started)
	}
	return extension.Ready, nil
}

// AwaitReady implements [executor.Executor].
func (e *Executor) AwaitReady(context.Context, *swarmv1.Task) error { return nil }

// Wait implements [executor.Executor].
func (e *Executor) Wait(ctx context.Context, task *swarmv1.Task) error {
	c, ended := e.find(task)
	if ended == nil {
		return errNoContainer(task)
	}
	select {
	case <-ended:
		return c.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Stop implements [executor.Executor].
func (e *Executor) Stop(ctx context.Context, task *swarmv1.Task) error {
	if _, ended := e.find(task); ended == nil {
		return nil
	}
	if err := simulateDelay(ctx, e.timing.Stop); err != nil {
		return err
	}
	e.End(task.GetId(), &executor.ExitError{Code: 143})
	return nil
}

// Remove implements [executor.Executor].
func (e *Executor) Remove(_ context.Context, task *swarmv1.Task) error {
	e.remove(task.GetId())
	return nil
}

func (e *Executor) remove(taskID string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks[taskID].kill()
	delete(e.tasks, taskID)
}

// Status implements [executor.Executor].
func (e *Executor) Status(_ context.Context, task *swarmv1.Task) (*swarmv1.ContainerStatus, *swarmv1.PortStatus, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.tasks[task.GetId()]
	if c == nil {
		return nil, nil, nil
	}
	s := &swarmv1.ContainerStatus{ContainerId: task.GetId()}
	if exit := (*executor.ExitError)(nil); errors.As(c.err, &exit) {
		s.ExitCode = int32(exit.Code)
	}
	return s, nil, nil
}

// Logs implements [executor.Executor]. The log of each started task has one line.
func (e *Executor) Logs(ctx context.Context, task *swarmv1.Task, options *swarmv1.LogSubscriptionOptions, emit func(*swarmv1.LogMessage) error) error {
	c, ended := e.find(task)
	if c != nil && ended == nil && options.GetFollow() {
		select {
		case <-c.started:
			_, ended = e.find(task)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if ended == nil {
		return nil
	}
	err := emit(&swarmv1.LogMessage{
		Timestamp: timestamppb.New(time.Unix(0, c.startedAt)), Stream: swarmv1.LogStream_LOG_STREAM_STDOUT, Data: []byte(task.GetId() + " runs\n"),
	})
	if err != nil || !options.GetFollow() {
		return err
	}
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Clean implements [executor.Executor].
func (e *Executor) Clean(_ context.Context, tasks []*swarmv1.Task) error {
	keep := make(map[string]bool, len(tasks))
	for _, t := range tasks {
		keep[t.GetId()] = true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, c := range e.tasks {
		if !keep[id] {
			c.kill()
			delete(e.tasks, id)
		}
	}
	return nil
}

// find returns a task's container and its ended channel, which is nil if the task was not
// started. The container's err may be read once ended is closed.
func (e *Executor) find(task *swarmv1.Task) (*container, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c := e.tasks[task.GetId()]; c != nil {
		return c, c.ended
	}
	return nil, nil
}

func errNoContainer(task *swarmv1.Task) error {
	return fmt.Errorf("no such container: %s", task.GetId())
}

// simulateDelay blocks for the duration of an operation.
func simulateDelay(ctx context.Context, takes func() time.Duration) error {
	if takes == nil {
		return ctx.Err()
	}
	timer := time.NewTimer(takes())
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
