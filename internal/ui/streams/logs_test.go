package streams

import (
	"encoding/binary"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/ui/model"
)

// frame writes a line of standard output (1) or error output (2) as Docker does.
func frame(w http.ResponseWriter, output byte, text string) {
	header := [8]byte{output}
	binary.BigEndian.PutUint32(header[4:], uint32(len(text)))
	_, _ = w.Write(append(header[:], text...))
}

func webView() *model.View {
	n2 := &model.Node{ID: "n2", Name: "n2"}
	task := &model.Task{ID: "task1", Name: "web.1", Node: n2, Container: "remote1"}
	n2.Tasks = []*model.Task{task}
	return &model.View{Nodes: []*model.Node{n2}, Services: []*model.Service{{ID: "web1", Name: "web", Tasks: []*model.Task{task}}}}
}

func serviceDocker(asked *http.Request) map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"/services/web1": object(swarm.Service{ID: "web1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}}),
		"/services/web1/logs": func(w http.ResponseWriter, r *http.Request) {
			*asked = *r
			frame(w, 2, "2026-01-02T10:00:02.000000000Z com.docker.swarm.node.id=n2,com.docker.swarm.task.id=task1 \x1b[31m<b>late</b>\n")
			frame(w, 1, "2026-01-02T10:00:01.000000000Z com.docker.swarm.task.id=0123456789abcdef early\n")
		},
	}
}

func TestLogs_ofServicesNameTasksInTheOrderOfTime(t *testing.T) {
	var asked http.Request
	server := newServer(t, webView(), serviceDocker(&asked))
	first, _, _ := strings.Cut(get(t, server, "/logs/service/web1/stream"), "\n\nevent: end")
	_, data, found := strings.Cut(first, "data: ")
	var lines []line
	if err := json.Unmarshal([]byte(data), &lines); !found || err != nil || len(lines) != 2 {
		t.Fatalf("events are %q, %v", first, err)
	}
	if l := lines[0]; l.Task != "0123456789ab" || l.Error || l.Parts[0].Text != "early" {
		t.Errorf("the first line is %+v", l)
	}
	if l := lines[1]; l.Task != "web.1 on n2" || !l.Error || l.Parts[0] != (part{"<b>late</b>", "fg1"}) {
		t.Errorf("the second line is %+v", l)
	}
	if q := asked.URL.Query(); q.Get("follow") != "1" || q.Get("tail") != firstLines {
		t.Errorf("Docker was asked for %q", q)
	}
}

func TestLogs_continueAfterABreakWithNewLines(t *testing.T) {
	var asked http.Request
	server := newServer(t, webView(), serviceDocker(&asked))
	r, err := http.NewRequest(http.MethodGet, server.URL+"/logs/service/web1/stream", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Last-Event-ID", "2026-01-02T10:00:01Z")
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	var text strings.Builder
	if err := answer.Write(&text); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(text.String(), "early") || !strings.Contains(text.String(), "late") {
		t.Errorf("events are %s", text.String())
	}
	if q := asked.URL.Query(); q.Get("since") == "" || q.Get("tail") != missedLines {
		t.Errorf("Docker was asked for %q", q)
	}
	if text := get(t, server, "/logs/service/web1/stream?since=2026-01-02T10:00:01Z"); strings.Contains(text, "early") {
		t.Errorf("a page that was hidden gets %s", text)
	}
}

func TestLogs_downloadAsText(t *testing.T) {
	var asked http.Request
	server := newServer(t, webView(), serviceDocker(&asked))
	if text := get(t, server, "/logs/service/web1/text"); text != "2026-01-02T10:00:01Z 0123456789ab early\n2026-01-02T10:00:02Z web.1 on n2 <b>late</b>\n" {
		t.Errorf("text is %q", text)
	}
}

func TestLogs_ofTerminalsHaveNoFrames(t *testing.T) {
	server := newServer(t, webView(), map[string]http.HandlerFunc{
		"/containers/c1/json": object(container.InspectResponse{ID: "c1", Name: "/tool", Config: &container.Config{Tty: true}}),
		"/containers/c1/logs": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte("2026-01-02T10:00:02.000000000Z plain\r\n2026-01-02T10:00:03.000000000Z no end"))
		},
	})
	if text := get(t, server, "/logs/container/c1/text"); text != "2026-01-02T10:00:02Z plain\n2026-01-02T10:00:03Z no end\n" {
		t.Errorf("text is %q", text)
	}
}

func TestLogs_sayWhereAnUnreachableContainerRuns(t *testing.T) {
	server := newServer(t, webView(), nil)
	for _, path := range []string{"/logs/container/remote1", "/logs/container/remote1/stream", "/terminal/remote1"} {
		if text := get(t, server, path); !strings.Contains(text, "web.1 runs on n2, and this Docker API only reaches the containers of its own machine.") {
			t.Errorf("%s has no explanation:\n%s", path, text)
		}
	}
}

func TestLineWriter_keepsTheBeginningOfLongLines(t *testing.T) {
	var got []string
	w := &lineWriter{emit: func(b []byte) error { got = append(got, string(b)); return nil }}
	for range 10 {
		if _, err := w.Write([]byte(strings.Repeat("a", maxLine/4))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Write([]byte("\n\nb")); err != nil {
		t.Fatal(err)
	}
	if err := w.flush(); err != nil || len(got) != 3 || len(got[0]) != maxLine || got[1] != "" || got[2] != "b" {
		t.Errorf("%d lines: %.20q, %v", len(got), got, err)
	}
}
