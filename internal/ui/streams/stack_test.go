package streams

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestLogs_ofAStackAreMerged(t *testing.T) {
	docker := serviceDocker(&http.Request{})
	db := swarm.Service{ID: "db1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{TTY: true}
	mute := swarm.Service{ID: "mute1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "mute"}}}
	docker["/services"] = object([]swarm.Service{{ID: "web1"}, db, mute})
	docker["/services/db1"], docker["/services/mute1"] = object(db), object(mute)
	docker["/services/db1/logs"] = func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("2026-01-02T10:00:01.500000000Z com.docker.swarm.task.id=task2 between\n"))
	}
	server := newServer(t, webView(), docker)
	stream := get(t, server, "/logs/stack/shop/stream")
	if !regexp.MustCompile(`(?s)early.*between.*web\.1 on n2.*late`).MatchString(stream) {
		t.Errorf("the lines are not in order:\n%s", stream)
	}
	if !strings.Contains(stream, "This log cannot be read") {
		t.Errorf("no line names the missing log:\n%s", stream)
	}
	text := get(t, server, "/logs/stack/shop/text")
	if !regexp.MustCompile(`(?s)early.*between.*late.*not complete: mute`).MatchString(text) {
		t.Errorf("the download is:\n%s", text)
	}
}
