package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// maxUpdates is the maximum number of tasks in one report. Even with the longest errors, such a
// report is below the managers' message limit.
const maxUpdates = 1000

// queueReport queues a task's latest status for the managers. w.mu is held.
func (w *worker) queueReport(c *taskState) {
	if !c.reportPending {
		c.reportPending = true
		w.pendingReports = append(w.pendingReports, c)
	}
	w.reportWake.Notify()
}

// beginSession holds back reports until the managers have sent their state of the node's tasks:
// only then is it known which statuses they lack.
func (w *worker) beginSession() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sessionSynced = false
}

// receiveAssignments applies the managers' assignments until the stream ends. Its end changes no
// task.
func (w *worker) receiveAssignments(ctx context.Context, client swarmv1.DispatcherClient, sessionID string) error {
	stream, err := client.Assignments(ctx, &swarmv1.AssignmentsRequest{SessionId: sessionID})
	if err != nil {
		return fmt.Errorf("open the assignments stream: %w", err)
	}
	last := ""
	for first := true; ; first = false {
		m, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("receive assignments: %w", err)
		}
		complete := m.GetType() == swarmv1.AssignmentsMessage_COMPLETE
		if !complete && (first || m.GetAppliesTo() != last) {
			return fmt.Errorf("receive assignments: a message between %q and %q is missing", last, m.GetAppliesTo())
		}
		last = m.GetResultsIn()
		w.applyAssignments(m)
	}
}

// reportStatuses sends task statuses to the managers. Changes that are due at the same time are sent together, with
// only the latest status of each task. After an error, the next session reports again what the managers lack.
func (w *worker) reportStatuses(ctx context.Context, conn grpc.ClientConnInterface, sessionID string) error {
	client := statusClient{conn: conn}
	var lastStart time.Time
	for {
		if client.stream != nil && !w.waitWhile(ctx, time.After(statusStreamIdle), w.hasNoReports) {
			if err := client.closeStream(); err != nil {
				return fmt.Errorf("report task statuses: %w", err)
			}
		}
		if w.awaitReports(ctx, lastStart); ctx.Err() != nil {
			return ctx.Err()
		}
		if updates := w.takeReports(); len(updates) > 0 {
			if slices.ContainsFunc(updates, reportsStart) {
				lastStart = time.Now()
			}
			request := &swarmv1.UpdateTaskStatusRequest{SessionId: sessionID, Updates: updates}
			if err := client.send(ctx, request); err != nil {
				return fmt.Errorf("report task statuses: %w", err)
			}
		}
	}
}

// hasNoReports is called with w.mu held.
func (w *worker) hasNoReports() bool { return !w.sessionSynced || len(w.pendingReports) == 0 }

// Statuses wait before they are reported: each one that replaces another saves the managers a write.
const (
	// maxProgressDelay is for statuses that only show progress to users. Most containers start
	// within it.
	maxProgressDelay = time.Second
	// maxReportDelay is for the other statuses, which wait only while more tasks start.
	maxReportDelay = 50 * time.Millisecond
	// While manyStarts or more tasks are starting, those that run are reported only once in burstInterval. Each
	// report of these changes the load balancing on all nodes of their networks.
	manyStarts    = 4
	burstInterval = time.Second
)

// awaitReports blocks until statuses are due to be reported, or ctx is done. lastStart is when a running task was last
// reported.
func (w *worker) awaitReports(ctx context.Context, lastStart time.Time) {
	w.waitWhile(ctx, nil, w.hasNoReports)
	w.waitWhile(ctx, time.After(maxProgressDelay), func() bool { return !slices.ContainsFunc(w.pendingReports, managersActOn) })
	w.waitWhile(ctx, time.After(maxReportDelay), func() bool { return w.usedSlots > 0 })
	w.waitWhile(ctx, time.After(time.Until(lastStart.Add(burstInterval))), w.canWaitForMoreStarts)
}

// canWaitForMoreStarts reports whether many tasks are starting, and the pending reports say only that others have
// started or made progress. A start with a volume does not wait; see managersActOn. w.mu is held.
func (w *worker) canWaitForMoreStarts() bool {
	isUrgent := func(c *taskState) bool {
		if c.status.GetState() == swarmv1.TaskState_RUNNING {
			return mountsVolume(c)
		}
		return managersActOn(c)
	}
	return w.startingTasks >= manyStarts && !slices.ContainsFunc(w.pendingReports, isUrgent)
}

func reportsStart(u *swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate) bool {
	return u.GetStatus().GetState() == swarmv1.TaskState_RUNNING
}

// managersActOn reports whether a task's status is more than progress. STARTING tells the managers
// that this node may have data in the task's volumes, and READY that the task before it may stop.
func managersActOn(c *taskState) bool {
	if c.status.GetState() == swarmv1.TaskState_READY {
		return c.task.GetDesiredState() == swarmv1.TaskState_READY
	}
	if c.status.GetState() == swarmv1.TaskState_STARTING {
		return mountsVolume(c)
	}
	return c.status.GetState() >= swarmv1.TaskState_RUNNING
}

func mountsVolume(c *taskState) bool {
	isVolume := func(m *swarmv1.Mount) bool { return m.GetType() == swarmv1.Mount_VOLUME }
	isReported := len(c.status.GetContainer().GetAnonymousVolumes()) > 0 && localvolume.TaskKeepsAnonymous(c.task)
	return isReported || slices.ContainsFunc(c.task.GetSpec().GetContainer().GetMounts(), isVolume)
}

// waitWhile blocks while holds returns true, at most until late. It calls holds with w.mu held, after
// each new status, and returns false if late or ctx has ended the wait.
func (w *worker) waitWhile(ctx context.Context, late <-chan time.Time, holds func() bool) bool {
	for {
		w.mu.Lock()
		waits := holds()
		w.mu.Unlock()
		if !waits {
			return true
		}
		select {
		case <-w.reportWake:
		case <-late:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// takeReports removes the next batch of pending reports and returns it.
func (w *worker) takeReports() []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.sessionSynced {
		return nil
	}
	n := min(len(w.pendingReports), maxUpdates)
	var updates []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate
	for _, c := range w.pendingReports[:n] {
		c.reportPending = false
		if !c.unassigned { // the managers no longer have unassigned tasks
			updates = append(updates, &swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{TaskId: c.task.GetId(), Status: c.status})
		}
	}
	w.pendingReports = w.pendingReports[n:]
	if len(w.pendingReports) == 0 {
		w.pendingReports = nil
	}
	return updates
}
