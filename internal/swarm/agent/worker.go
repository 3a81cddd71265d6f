package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// worker runs the assigned tasks with an executor. It lives as long as the agent, across
// sessions: tasks keep running without managers.
type worker struct {
	exec executor.Executor
	log  *slog.Logger
	dir  string  // of the task database; "" if nothing is stored
	db   *taskDB // nil until the disk has allowed to open it; used only by open and save

	ctx          context.Context // canceled when the agent ends; set by open
	runningSteps sync.WaitGroup  // all steps that are running

	reportWake wake.Signal // there are pending reports
	saveWake   wake.Signal // there are pending saves
	setupWake  wake.Signal // the executor must be configured, or orphans removed

	mu             sync.Mutex // guards all fields below, and those of tasks
	node           *swarmv1.Node
	tasks          map[string]*taskState // by task ID
	secrets        map[string]*swarmv1.Secret
	configs        map[string]*swarmv1.Config
	configured     bool         // the executor knows its node
	assigned       bool         // a manager has sent the assignments since the agent started
	orphansRemoved bool         // tasks that were unassigned while no agent ran are removed
	sessionSynced  bool         // a manager has sent the assignments in this session
	startQueue     []*taskState // waiting for a start slot
	usedSlots      int          // number of start slots in use
	startingTasks  int          // tasks in stepStart, with or without a slot
	pendingReports []*taskState // with a status that the managers lack
	pendingSaves   []*taskState // with changes for the task database
	savedNode      *swarmv1.Node
	stopping       stoppingWriters
	shutdown       shutdownStage
	subscriptions  map[*logSubscription]bool // notified when another task starts
}

// taskState is the agent's state of one assigned task. Keep it small: a node may have thousands.
type taskState struct {
	task       *swarmv1.Task       // as assigned; read-only
	status     *swarmv1.TaskStatus // read-only
	reassigned *swarmv1.Task       // assigned again while it was being removed
	saved      *swarmv1.Task       // as in the task database
	cancel     context.CancelFunc  // cancels activeStep
	// notice is the error of each status that has no other; see [executor.Executor.Notice].
	notice string

	activeStep               step
	unassigned, managerEnded bool // see taskProgress
	prepared, stopped        bool // see taskProgress
	checkWriters             bool // see taskProgress
	stopFailed               bool // it may run until it is removed
	notOrphan                bool // removeOrphans keeps it
	removed                  bool // nothing is left of it
	queued                   bool
	awaitsRetry              bool // after a panic; see decide
	reportPending            bool
	savePending              bool
}

func newWorker(cfg Config) *worker {
	return &worker{
		exec: cfg.Executor, log: cfg.Logger,
		reportWake: wake.New(), saveWake: wake.New(), setupWake: wake.New(),
		tasks: map[string]*taskState{}, subscriptions: map[*logSubscription]bool{},
		stopping: stoppingWriters{byTask: map[*taskState][]dataKey{}, byData: map[dataKey]*busyData{}},
	}
}

// open loads the tasks of the node's previous agent, and starts the worker's goroutines. close
// must be called once ctx is canceled; it returns when they have ended.
func (w *worker) open(ctx context.Context, dir string) (close func(), err error) {
	w.ctx, w.dir = ctx, dir
	if dir != "" {
		w.db, err = openTaskDB(dir, w.log)
		switch {
		case isDiskError(err): // running containers without a database is better than not running them
			w.log.Error("cannot open the task database; tasks run without it until the disk works again", "err", err)
		case err != nil:
			return nil, err
		default:
			w.restore()
		}
	}
	var goroutines sync.WaitGroup
	goroutines.Go(func() { panics.Loop(ctx, "set up the executor", w.setUpExecutor) })
	if dir != "" {
		goroutines.Go(func() { panics.Loop(ctx, "save tasks", w.runSaver) })
	}
	return func() {
		goroutines.Wait()
		w.runningSteps.Wait()
		if w.db == nil {
			return
		}
		if err := errors.Join(w.save(), w.db.close()); err != nil {
			w.log.Error("cannot write the last task statuses to the task database", "err", err)
		}
	}, nil
}

func (w *worker) restore() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, t := range w.db.tasks {
		w.tasks[t.GetId()] = &taskState{task: t, saved: t, status: t.GetStatus(), notice: extension.NoticeOf(t.GetStatus())}
	}
	w.node, w.savedNode = w.db.node, w.db.node
	w.db.tasks = nil
}

// setNode is called with the node's object when a manager sends it.
func (w *worker) setNode(n *swarmv1.Node) {
	if n == nil {
		return
	}
	// The other fields change often and are irrelevant to executors.
	n = &swarmv1.Node{
		Id: n.GetId(), Spec: n.GetSpec(), Description: n.GetDescription(), Role: n.GetRole(),
		Attachment: n.GetAttachment(), Attachments: n.GetAttachments(), VXLANUDPPort: n.GetVXLANUDPPort(),
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !proto.Equal(n, w.node) {
		w.node = n
		w.setupWake.Notify()
		w.saveWake.Notify()
	}
}

// setUpExecutor configures the executor when the node changes, and removes orphans once after the
// first assignments.
func (w *worker) setUpExecutor(ctx context.Context) {
	var configuredNode *swarmv1.Node
	for {
		w.mu.Lock()
		node, ready, removeOrphans := w.node, w.configured, w.assigned && !w.orphansRemoved
		w.mu.Unlock()
		switch {
		case node != configuredNode:
			configuredNode = node
			if err := retry(ctx, isPermanent, func() error { return w.exec.Configure(ctx, node) }); err != nil && ctx.Err() == nil {
				w.log.Error("the engine rejected the configuration of this node", "err", err)
			}
			w.updateAll(func() { w.configured = true })
		case ready && removeOrphans:
			w.removeOrphans(ctx)
		default:
			select {
			case <-w.setupWake:
			case <-ctx.Done():
				return
			}
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// removeOrphans removes what is left of tasks that were unassigned while no agent ran. Tasks that
// arrive meanwhile wait, as they would be removed too.
func (w *worker) removeOrphans(ctx context.Context) {
	err := retry(ctx, isPermanent, func() error {
		var wanted []*swarmv1.Task
		w.updateAll(func() {
			for _, c := range w.tasks {
				c.notOrphan = true
				t := swarmv1.Shallow(c.task)
				t.Status = c.status
				wanted = append(wanted, t)
			}
		})
		return w.exec.Clean(ctx, wanted)
	})
	if err != nil && ctx.Err() == nil {
		w.log.Error("removing the remains of unassigned tasks failed; some may be left", "err", err)
	}
	w.updateAll(func() { w.orphansRemoved = true })
}

// updateAll changes state that all tasks depend on, and reconciles them.
func (w *worker) updateAll(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	for _, c := range w.tasks {
		w.reconcile(c)
	}
}

// applyAssignments applies a message with assignments: all of the node's, or changes to them.
func (w *worker) applyAssignments(m *swarmv1.AssignmentsMessage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	complete := m.GetType() == swarmv1.AssignmentsMessage_COMPLETE
	if complete {
		w.secrets, w.configs = map[string]*swarmv1.Secret{}, map[string]*swarmv1.Config{}
		w.pendingReports, w.sessionSynced = nil, true
		for _, c := range w.tasks {
			c.reportPending = false
		}
	}
	for _, change := range m.GetChanges() {
		w.updateDependency(change)
	}
	changed := w.updateTasks(m)
	// A task must not start before all stops of the same message are known.
	for _, c := range changed {
		w.decide(c, w.trackWriter)
	}
	for _, c := range changed {
		w.reconcile(c)
	}
	if !complete {
		return
	}
	for _, c := range w.tasks {
		if !c.unassigned && !sameProgress(c.status, c.task.GetStatus()) {
			w.queueReport(c)
		}
	}
	w.notifySubscriptions() // a previous agent may have started tasks
	if !w.assigned {
		w.assigned = true
		w.setupWake.Notify()
	}
}

// updateTasks stores the tasks of a message, and returns those that the caller must reconcile.
func (w *worker) updateTasks(m *swarmv1.AssignmentsMessage) (changed []*taskState) {
	named := map[string]bool{}
	for _, change := range m.GetChanges() {
		switch t := change.GetAssignment().GetTask(); {
		case t == nil:
		case change.GetAction() != swarmv1.AssignmentChange_REMOVE:
			named[t.GetId()] = true
			changed = append(changed, w.upsertTask(t))
		case w.tasks[t.GetId()] != nil:
			changed = append(changed, w.tasks[t.GetId()].unassign())
		}
	}
	if m.GetType() != swarmv1.AssignmentsMessage_COMPLETE {
		return changed
	}
	for id, c := range w.tasks {
		if !named[id] {
			changed = append(changed, c.unassign())
		}
	}
	return changed
}

// updateDependency stores or deletes a secret or a config.
func (w *worker) updateDependency(change *swarmv1.AssignmentChange) {
	a, gone := change.GetAssignment(), change.GetAction() == swarmv1.AssignmentChange_REMOVE
	switch {
	case a.GetSecret() != nil && gone:
		delete(w.secrets, a.GetSecret().GetId())
	case a.GetSecret() != nil:
		w.secrets[a.GetSecret().GetId()] = a.GetSecret()
	case a.GetConfig() != nil && gone:
		delete(w.configs, a.GetConfig().GetId())
	case a.GetConfig() != nil:
		w.configs[a.GetConfig().GetId()] = a.GetConfig()
	}
}

// upsertTask adds or updates an assigned task, and returns its state. The worker takes ownership of t.
func (w *worker) upsertTask(t *swarmv1.Task) *taskState {
	c := w.tasks[t.GetId()]
	ended := t.GetStatus().GetState() > swarmv1.TaskState_RUNNING
	switch {
	case c == nil:
		c = &taskState{status: t.GetStatus(), managerEnded: ended, notice: extension.NoticeOf(t.GetStatus())}
		w.tasks[t.GetId()] = c
	case c.unassigned:
		c.reassigned = t
		return c
	case ended && c.status.GetState() <= swarmv1.TaskState_RUNNING:
		c.managerEnded = true
	}
	t.DesiredState = max(t.GetDesiredState(), c.task.GetDesiredState())
	if c.notice != "" && !sameAnonymous(c.task, t) && w.ctx.Err() == nil {
		w.goFor(w.ctx, t, func(ctx context.Context) { w.reportData(ctx, c, t) })
	}
	c.task = t
	w.queueSave(c)
	return c
}

// unassign marks a task to be stopped and removed, and returns it.
func (c *taskState) unassign() *taskState {
	c.reassigned, c.unassigned = nil, true
	return c
}

// sameProgress reports whether two statuses have the same state, text and anonymous volumes. The text says whether a task
// is ready, or why it waits. A node reports a text only when it changes, so a new session must repeat one that was lost.
func sameProgress(a, b *swarmv1.TaskStatus) bool {
	sameVolumes := maps.Equal(a.GetContainer().GetAnonymousVolumes(), b.GetContainer().GetAnonymousVolumes())
	return sameVolumes && a.GetState() == b.GetState() && extension.SameText(a, b)
}
