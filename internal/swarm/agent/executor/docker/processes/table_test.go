package processes_test

import (
	"testing"
	"testing/fstest"

	"github.com/skep/skep/internal/swarm/agent/executor/docker/processes"
)

// inContainer returns a /proc in which the process 7 belongs to a container.
func inContainer(id string) fstest.MapFS {
	return fstest.MapFS{"7/cgroup": {Data: []byte("0::/system.slice/docker-" + id + ".scope\n")}}
}

func TestTable_followsAProcessThroughARestartOfSkep(t *testing.T) {
	db := processes.Process{TaskID: "db", ContainerID: "c0ffee", PID: 7, Sandbox: "/run/docker/netns/1"}
	job := db
	job.IsJob = true
	for name, c := range map[string]struct {
		process       processes.Process
		before, after fstest.MapFS
		runs, hasDied bool
	}{
		"it runs": {
			process: db, before: inContainer("c0ffee"), after: inContainer("c0ffee"), runs: true,
		},
		"it has ended": {process: db, before: inContainer("c0ffee"), hasDied: true},
		"its ID is reused": {
			process: db, before: inContainer("c0ffee"), after: inContainer("beef"), hasDied: true,
		},
		"a job has ended":    {process: job, before: inContainer("c0ffee")},
		"skep cannot see it": {process: db},
	} {
		dir := t.TempDir()
		processes.Open(dir, c.before).Note(c.process)
		table := processes.Open(dir, c.after)
		p, runs := table.Running("db")
		if runs != c.runs || table.IsAnyRunning() != c.runs || table.HasDied("db") != c.hasDied || runs && p != c.process {
			t.Errorf("%s: %+v runs: %t, has died: %t", name, p, runs, table.HasDied("db"))
		}
		table.Prune(nil)
		if table = processes.Open(dir, c.after); table.IsAnyRunning() || table.HasDied("db") {
			t.Errorf("%s: the process is not forgotten", name)
		}
	}
}

// A process that skep cannot see may run all the same.
func TestIsPending_endsWithTheFirstReportOfAProcess(t *testing.T) {
	table := processes.Open("", fstest.MapFS{})
	table.Expect("db")
	if !table.IsPending("db") || table.IsPending("other") {
		t.Error("the pending tasks are not the expected ones")
	}
	table.Note(processes.Process{TaskID: "db", ContainerID: "c0ffee", PID: 7})
	if table.IsPending("db") {
		t.Error("a task that has started is pending")
	}
}
