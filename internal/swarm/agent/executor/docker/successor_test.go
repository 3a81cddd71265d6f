package docker_test

import (
	"net/http"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestPrepare_checksOnlyTasksThatReplaceARunningOne(t *testing.T) {
	engine := newFake(t, "busybox:latest")
	engine.Fail("GET", "/containers/{id}/logs", http.StatusInternalServerError, "invalid size")
	e, web := run(t, engine), task("t1", &swarmv1.ContainerSpec{Image: "busybox:latest"})
	web.Spec.LogDriver = &swarmv1.Driver{Name: "json-file", Options: map[string]string{"max-size": "much"}}
	web.DesiredState = swarmv1.TaskState_READY
	if err := e.Prepare(t.Context(), web, nil); err != nil || len(engine.Requests("HEAD /containers")) > 0 {
		t.Fatalf("a task that replaces none was checked: %v", err)
	}
	extension.SetNotes(web, extension.TaskNotes{Succeeds: "t0"})
	if err := e.Prepare(t.Context(), web, nil); err == nil || !strings.Contains(err.Error(), "invalid size") {
		t.Errorf("Prepare = %v for a successor", err)
	}
}

// taskLabels returns the labels that identify the container of the result of task.
func taskLabels(id string) map[string]string {
	return map[string]string{
		skeplabel.Task: id, "com.docker.swarm.task.id": id, "com.docker.swarm.task.name": "web.3." + id,
	}
}

// A container of an image that docker commit has made from a task has the task's labels.
func TestPrepare_inspectsThePredecessorAndNoCopyOfIt(t *testing.T) {
	for name, row := range map[string]struct {
		running []string // oldest first
		want    string
	}{
		"a newer copy":  {[]string{"web.3.t0", "copy"}, "web.3.t0"},
		"an older copy": {[]string{"copy", "web.3.t0"}, "web.3.t0"},
		"renamed":       {[]string{"renamed"}, "renamed"},
	} {
		t.Run(name, func(t *testing.T) {
			engine := &fake{Engine: enginetest.Start(t, enginetest.Config{Quiet: true, API: "1.45"})} // has subpaths
			busybox := enginetest.Image{Tags: []string{"busybox:latest"}}
			engine.AddImage(busybox)
			engine.Publish(busybox)
			ids := map[string]string{}
			for _, name := range row.running {
				c := enginetest.Container{Name: name, Labels: taskLabels("t0"), Running: true}
				ids[name] = engine.AddContainer(c)
			}
			web := task("t1", &swarmv1.ContainerSpec{Image: "busybox:latest", Mounts: []*swarmv1.Mount{{
				Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data",
				VolumeOptions: &swarmv1.Mount_VolumeOptions{Subpath: "web"},
			}}})
			web.DesiredState = swarmv1.TaskState_READY
			extension.SetNotes(web, extension.TaskNotes{Succeeds: "t0"})
			if err := run(t, engine).Prepare(t.Context(), web, nil); err != nil {
				t.Fatal(err)
			}
			for name, id := range ids {
				inspected := len(engine.Requests("GET /containers/"+id+"/json")) > 0
				if inspected != (name == row.want) {
					t.Errorf("%s was inspected: %t; want only %s", name, inspected, row.want)
				}
			}
		})
	}
}
