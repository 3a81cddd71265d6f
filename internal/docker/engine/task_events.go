package engine

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/skep/skep/internal/lib/wake"
)

// A swarm starts thousands of tasks at once, and each manager follows all their containers. The code in this file
// only makes that cheaper: a container is read once for its start, together with others, and without an inspect.

// taskLabel marks the containers of a swarm's tasks.
const taskLabel = "com.docker.swarm.task"

const (
	// taskReadsPerSecond limits how often a manager asks engines for the containers of tasks, after the first
	// taskReadsAtOnce. An engine that waits for its turn returns more containers in one response.
	taskReadsPerSecond = 100
	taskReadsAtOnce    = 200
	// A new container is not read while its start is expected. Containers start in turn, so that is until the
	// engine's tasks have had no event for startPatience for each new container, but at most for maxStartPatience.
	startPatience    = time.Second
	maxStartPatience = 20 * time.Second
	// startingInterval is the time between two reads, and between two probes, of an engine that is starting tasks.
	// Its events show that it answers, and users' requests read the announced containers themselves.
	startingInterval = 4 * time.Second
	// From minBurst new containers on, those that have started are not read either, until the engine's tasks have had
	// no event for burstQuiet, but at most for maxStartPatience. The lists of three managers would slow the other
	// starts down: with containerd's store, the engine looks up the image of each listed container.
	minBurst   = 5
	burstQuiet = 2 * time.Second
	// maxNewTasks is the number of new containers that are tracked for each engine. Others are read at each event.
	maxNewTasks = 1024
)

// NewTaskPace returns the value for Config.TaskPace.
func NewTaskPace() *rate.Limiter { return rate.NewLimiter(taskReadsPerSecond, taskReadsAtOnce) }

// taskEvents holds back what the events of tasks' containers have marked, until it is the engine's turn.
type taskEvents struct {
	changed wake.Job

	mu     sync.Mutex
	marks  dirtySet           // guarded by mu
	starts dirtySet           // the marks of first starts, which wait for the end of a burst; guarded by mu
	new    map[string]newTask // by the container's ID; guarded by mu
	last   time.Time          // of the latest event, by this machine's clock; guarded by mu
}

// newTask is a container that has had no events but its creation and its first start, and was not read yet.
type newTask struct {
	created, started time.Time // by the engine's clock
	due              time.Time // when it is read at the latest, by this machine's clock
	hasVolume        bool      // its start does not wait for a burst, because managers decide by the users of volumes
}

// isOfTask reports whether an event is about a task's container, and returns the container's ID.
func (e *Engine) isOfTask(ev *Event) (id string, ok bool) {
	if e.cfg.TaskPace == nil {
		return "", false
	}
	if ev.Type == "container" {
		_, ok = ev.Actor.Attributes[taskLabel]
		return ev.Actor.ID, ok && ev.Actor.ID != ""
	}
	id = ev.Actor.Attributes["container"]
	if c := e.containers.get(id); c != nil {
		_, ok = c.Labels.Lookup(taskLabel)
		return id, ok
	}
	e.tasks.mu.Lock()
	defer e.tasks.mu.Unlock()
	_, ok = e.tasks.new[id]
	return id, ok
}

// note records an event of a task's container, and the marks that it has caused.
func (t *taskEvents) note(id string, ev *Event, marks dirtySet) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = time.Now()
	task, isNew := t.new[id]
	switch {
	case ev.Type != "container":
	case ev.Action == "create" && len(t.new) < maxNewTasks:
		if t.new == nil {
			t.new = map[string]newTask{}
		}
		t.new[id] = newTask{created: time.Unix(0, ev.TimeNano), due: t.last.Add(maxStartPatience)}
		marks.containers = nil
	case ev.Action == "start" && isNew && task.started.IsZero():
		task.started = time.Unix(0, ev.TimeNano)
		t.new[id] = task
		t.starts.add(marks)
		marks.containers = nil
	case isNew && !isIgnored(ev.Action):
		delete(t.new, id)
	}
	t.marks.add(marks)
	t.changed.Notify()
}

// markUnstarted marks the new containers that have not started in time. It reports whether anything is marked, and
// whether other containers still wait for their start.
func (t *taskEvents) markUnstarted(now time.Time) (marked, waiting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := now.Sub(t.last) < time.Duration(len(t.new))*startPatience
	for id, task := range t.new {
		switch {
		case !task.started.IsZero():
		case busy && now.Before(task.due):
			waiting = true
		default:
			t.marks.container(id, 0)
			delete(t.new, id)
		}
	}
	return !t.marks.isEmpty(), waiting
}

// markStarted marks the new containers that have started, unless they are part of a burst that has not ended. It reports
// whether they still wait for that.
func (t *taskEvents) markStarted(now time.Time) (waiting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.starts.isEmpty() && t.inBurst(now) {
		return true
	}
	t.marks.add(t.starts)
	t.starts = dirtySet{}
	return false
}

// inBurst reports whether many containers are starting, and none is due to be read. The caller holds mu.
func (t *taskEvents) inBurst(now time.Time) bool {
	unstarted := false
	for _, task := range t.new {
		if task.hasVolume || !now.Before(task.due) {
			return false
		}
		unstarted = unstarted || task.started.IsZero()
	}
	return len(t.new) >= minBurst && (unstarted || now.Sub(t.last) < burstQuiet)
}

// noteMount records that a container mounts a volume.
func (t *taskEvents) noteMount(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if task, isNew := t.new[id]; isNew {
		task.hasVolume = true
		t.new[id] = task
	}
}

// isStarting reports whether new containers have had an event within startPatience.
func (t *taskEvents) isStarting() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.new) > 0 && time.Since(t.last) < startPatience
}

func (t *taskEvents) takeMarks() (marks dirtySet) {
	t.mu.Lock()
	defer t.mu.Unlock()
	marks, t.marks = t.marks, dirtySet{}
	return marks
}

// takeStarted forgets a new container, and reports whether it has started.
func (t *taskEvents) takeStarted(id string) (newTask, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	task := t.new[id]
	if delete(t.new, id); len(t.new) == 0 {
		t.new = nil
	}
	return task, !task.started.IsZero()
}

// taskPacer passes the marks of tasks on to the refreshers.
type taskPacer struct {
	engine   *Engine
	lastRead time.Time
}

// passMarks waits for the engine's turn and passes the marks on, unless more starts are expected soon.
func (p *taskPacer) passMarks(ctx context.Context) {
	e := p.engine
	inBurst := e.tasks.markStarted(time.Now())
	marked, waiting := e.tasks.markUnstarted(time.Now())
	if waiting || inBurst {
		e.tasks.changed.NotifyIn(startPatience / 2)
	}
	if !marked || (waiting && time.Since(p.lastRead) < startingInterval) {
		return
	}
	if e.cfg.TaskPace.Wait(ctx) != nil {
		return
	}
	e.tasks.markStarted(time.Now()) // a burst may have ended during the wait
	marks := e.tasks.takeMarks()
	e.dirty.mark(func(d *dirtySet) { d.add(marks) })
	p.lastRead = time.Now()
}

// startedTask returns what an inspect would add to the list entry of a task's container that has just started, or
// nil if only an inspect can tell. Its limits and devices stay unknown: the swarm has those of its tasks.
func (e *Engine) startedTask(listed *listedContainer) *inspectedContainer {
	task, started := e.tasks.takeStarted(listed.ID)
	hasHealth := strings.Contains(listed.Status, "(")
	// In the network of the host, the list has no ports.
	if !started || listed.State != "running" || hasHealth || listed.HostConfig.NetworkMode == "host" {
		return nil
	}
	c := &inspectedContainer{
		Created:    task.created,
		State:      ContainerState{Status: listed.State, Running: true, StartedAt: task.started},
		HostConfig: HostConfig{NetworkMode: listed.HostConfig.NetworkMode},
	}
	c.Config.ExposedPorts = make(map[string]struct{}, len(listed.Ports))
	for _, p := range listed.Ports {
		c.Config.ExposedPorts[strconv.Itoa(int(p.PrivatePort))+"/"+p.Type] = struct{}{}
	}
	return c
}
