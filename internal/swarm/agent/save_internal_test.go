package agent

import (
	"log/slog"
	"path/filepath"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestSave_opensTheDatabaseLateAndDropsOutdatedTasks(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	old, err := openTaskDB(dir, log)
	if err != nil {
		t.Fatal(err)
	}
	status := &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
	for _, id := range []string{"ended", "running"} {
		if err := old.write(nil, []taskRecord{{id: id, task: &swarmv1.Task{Id: id}, status: status}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := old.close(); err != nil {
		t.Fatal(err)
	}

	w := newWorker(Config{Logger: log})
	w.dir = filepath.Join(dir, "worker", "tasks.db") // not a directory, so it cannot be opened
	w.queueSave(&taskState{task: &swarmv1.Task{Id: "running"}, status: status})
	if err := w.save(); err == nil {
		t.Fatal("save succeeded without a database")
	}
	w.dir = dir
	if err := w.save(); err != nil {
		t.Fatal(err)
	}
	if err := w.db.close(); err != nil {
		t.Fatal(err)
	}

	now, err := openTaskDB(dir, log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = now.close() }() // nothing was written
	if len(now.tasks) != 1 || now.tasks[0].GetId() != "running" {
		t.Errorf("the database has the tasks %v", now.tasks)
	}
}
