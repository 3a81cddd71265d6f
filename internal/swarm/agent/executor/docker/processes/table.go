// Package processes remembers the main process and the network namespace of each task's container. With these, a node can set
// fences, and see which tasks run, while its engine is away or hangs. The package never asks the engine.
package processes

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
)

// Table has the processes of the tasks that have run. It is safe for concurrent use.
type Table struct {
	dir  string
	proc fs.FS

	mu      sync.Mutex // guards the fields below
	byTask  map[string]Process
	pending map[string]bool // by the ID of a task
}

// Process is the main process of a task's container. It is stored as JSON.
type Process struct {
	TaskID      string `json:"task"`
	ContainerID string `json:"container"`
	PID         int    `json:"pid"`
	// Sandbox is the path of its network namespace, or empty if it has none of its own.
	Sandbox string `json:"sandbox,omitempty"`
	// IsJob is set if it is meant to end.
	IsJob bool `json:"isJob,omitempty"`
}

// Open returns a Table with the processes that an earlier one has kept in dir. If dir is empty, it keeps none. proc is /proc.
//
// The files are only a cache. Without one, its task is unknown until the engine has answered, so their errors are ignored.
func Open(dir string, proc fs.FS) *Table {
	t := &Table{dir: dir, proc: proc, byTask: map[string]Process{}, pending: map[string]bool{}}
	files, _ := os.ReadDir(dir)
	for _, file := range files {
		var p Process
		data, _ := os.ReadFile(filepath.Join(dir, file.Name()))
		if json.Unmarshal(data, &p) == nil {
			t.byTask[p.TaskID] = p
		}
	}
	return t
}

// Expect notes that a task is about to get its first process.
func (t *Table) Expect(taskID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, isKnown := t.byTask[taskID]; !isKnown {
		t.pending[taskID] = true
	}
}

// IsPending reports whether the process of a task is expected, and has not been noted.
func (t *Table) IsPending(taskID string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pending[taskID]
}

// EndExpectation undoes Expect. It is called before a start, from which on the task may run.
func (t *Table) EndExpectation(taskID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.pending, taskID)
}

// Note adds a process, unless this machine does not show it. Then it has ended, or the engine has other process IDs than skep.
func (t *Table) Note(p Process) {
	t.EndExpectation(p.TaskID)
	if known, _ := t.get(p.TaskID); known == p {
		return
	}
	if isRunning, _ := t.isRunning(p); !isRunning {
		return
	}
	t.put(p)
	if t.dir != "" && os.MkdirAll(t.dir, 0o700) == nil {
		data, _ := json.Marshal(p) // it cannot fail
		_ = os.WriteFile(t.fileOf(p), data, 0o600)
	}
}

// Forget removes the process of a task.
func (t *Table) Forget(taskID string) {
	t.EndExpectation(taskID)
	if p, isKnown := t.take(taskID); isKnown && t.dir != "" {
		_ = os.Remove(t.fileOf(p))
	}
}

// Prune removes the processes of all tasks except some.
func (t *Table) Prune(keep map[string]bool) {
	for _, p := range t.all() {
		if !keep[p.TaskID] {
			t.Forget(p.TaskID)
		}
	}
}

// Running returns the process of a task, and whether that is known to run.
func (t *Table) Running(taskID string) (_ Process, isRunning bool) {
	p, isKnown := t.get(taskID)
	if isKnown {
		isRunning, _ = t.isRunning(p)
	}
	return p, isRunning
}

// HasDied reports whether the process of a task that is no job is known to have ended.
func (t *Table) HasDied(taskID string) bool {
	p, isKnown := t.get(taskID)
	if !isKnown || p.IsJob {
		return false
	}
	isRunning, err := t.isRunning(p)
	return err == nil && !isRunning
}

// IsAnyRunning reports whether some process runs, or may run.
func (t *Table) IsAnyRunning() bool {
	return slices.ContainsFunc(t.all(), func(p Process) bool {
		isRunning, err := t.isRunning(p)
		return isRunning || err != nil
	})
}

// isRunning looks for the container's ID in the cgroups of the process, because the kernel reuses the IDs of processes.
func (t *Table) isRunning(p Process) (bool, error) {
	cgroups, err := fs.ReadFile(t.proc, strconv.Itoa(p.PID)+"/cgroup")
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return false, nil
	}
	return bytes.Contains(cgroups, []byte(p.ContainerID)), err
}

func (t *Table) fileOf(p Process) string {
	return filepath.Join(t.dir, filepath.Base(p.TaskID)+".json")
}

func (t *Table) get(taskID string) (Process, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, isKnown := t.byTask[taskID]
	return p, isKnown
}

func (t *Table) put(p Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byTask[p.TaskID] = p
}

func (t *Table) take(taskID string) (Process, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, isKnown := t.byTask[taskID]
	delete(t.byTask, taskID)
	return p, isKnown
}

func (t *Table) all() []Process {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.byTask))
}
