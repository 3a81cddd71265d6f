package docker_test

import (
	"net/http"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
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
