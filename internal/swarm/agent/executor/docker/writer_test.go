package docker_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestForeignWriter_findsOnlyWritersOfOtherNodes(t *testing.T) {
	type labels = map[string]string
	const node, taskName = "com.docker.swarm.node.id", "com.docker.swarm.task.name"
	former := labels{node: "n0", skeplabel.Task: "t0", taskName: "other.1.t0"}
	for name, row := range map[string]struct {
		labels            labels
		volume            string
		stopped, readOnly bool
		found             bool
	}{
		"a task of a former node":     {labels: former, volume: "data", found: true},
		"that has stopped":            {labels: former, volume: "data", stopped: true},
		"that only reads":             {labels: former, volume: "data", readOnly: true},
		"with another volume":         {labels: former, volume: "data2"},
		"a task of this node":         {labels: labels{node: "n1", skeplabel.Task: "t0"}, volume: "data"},
		"a user's container":          {volume: "data"},
		"Docker's task in this slot":  {labels: labels{node: "n0", taskName: "web.3.t0"}, volume: "data", found: true},
		"Docker's task in other slot": {labels: labels{node: "n0", taskName: "web.31.t0"}, volume: "data"},
		"Docker's other service":      {labels: labels{node: "n0", taskName: "backup.3.t0"}, volume: "data"},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newFake(t)
			engine.AddContainer(enginetest.Container{
				Name: "old", Labels: row.labels, Running: !row.stopped,
				Mounts: []map[string]any{{"Type": "volume", "Name": row.volume, "RW": !row.readOnly}},
			})
			got, err := run(t, engine).ForeignWriter(t.Context(), taskWithVolume(nil))
			if err != nil || (got != nil) != row.found {
				t.Fatalf("got %v, %v", got, err)
			}
			if want := (executor.Writer{Container: "old", Volume: "data"}); row.found && *got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestForeignWriter_findsDockersTaskOfAGlobalService(t *testing.T) {
	engine := newFake(t)
	engine.AddContainer(enginetest.Container{
		Name: "old", Running: true, Mounts: []map[string]any{{"Type": "volume", "Name": "data", "RW": true}},
		Labels: map[string]string{"com.docker.swarm.node.id": "n0", "com.docker.swarm.task.name": "web.n0.t0"},
	})
	global := taskWithVolume(nil)
	global.Slot = 0
	if got, err := run(t, engine).ForeignWriter(t.Context(), global); err != nil || got == nil {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestForeignWriter_findsTheWriterOfADirectoryWithAHome(t *testing.T) {
	engine := newFake(t)
	engine.AddContainer(enginetest.Container{
		Name: "old", Running: true, Mounts: []map[string]any{{"Type": "bind", "Source": "/srv/db", "RW": true}},
		Labels: map[string]string{"com.docker.swarm.node.id": "n0", skeplabel.Task: "t0"},
	})
	e, db := run(t, engine), task("t1", &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Source: "/srv/db/"}}})
	for _, homes := range []extension.Tokens{"", extension.Tokens("").With("/srv/db", "")} {
		extension.SetNotes(db, extension.TaskNotes{Homes: homes})
		if got, err := e.ForeignWriter(t.Context(), db); err != nil || (got != nil) != (homes != "") {
			t.Errorf("with the homes %q: got %v, %v", homes, got, err)
		}
	}
}
