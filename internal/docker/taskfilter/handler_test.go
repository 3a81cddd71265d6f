package taskfilter_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"

	"github.com/skep/skep/internal/docker/taskfilter"
)

const labels = `"com.docker.swarm.task":"","com.docker.swarm.task.name":"web.1.a"`

// filtered returns what a manager gets of a response that the engine writes in small parts.
func filtered(t *testing.T, path, header, response string) string {
	t.Helper()
	r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil), httptest.NewRecorder()
	r.Header.Set(taskfilter.Header, header)
	taskfilter.Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(response)))
		w.WriteHeader(http.StatusOK)
		for part := range slices.Chunk([]byte(response), 7) {
			_, _ = w.Write(part)
		}
	})).ServeHTTP(w, r)
	if length := w.Header().Get("Content-Length"); length != "" && length != strconv.Itoa(w.Body.Len()) {
		t.Errorf("the header has the length %s for %d bytes", length, w.Body.Len())
	}
	return w.Body.String()
}

func TestWrap_leavesOutTheEventsOfTasks(t *testing.T) {
	const task, ofTask = labels + `,"name":"web.1.a"`, `"container":"c"`
	var all, want string
	for _, ev := range []struct {
		kind, action, attributes string
		stays                    bool
	}{
		{"container", "create", task, false},
		{"network", "connect", ofTask, false},
		{"network", "connect", `"container":"other"`, true},
		{"volume", "mount", ofTask, true},
		{"container", "pause", task, true},
		{"container", "exec_die", task, false},
		{"container", "die", labels + `,"name":"renamed"`, true},
		{"network", "disconnect", ofTask, true},
		{"container", "rename", task, true},
		{"container", "start", `no JSON`, true},
	} {
		line := fmt.Sprintf(`{"Type":%q,"Action":%q,"Actor":{"ID":"c","Attributes":{%s}}}`, ev.kind, ev.action, ev.attributes)
		if all += line + "\n"; ev.stays {
			want += line + "\n"
		}
	}
	if got := filtered(t, "/v1.44/events", "1", all); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if got := filtered(t, "/v1.44/events", "", all); got != all {
		t.Errorf("a client that asks for no filter got only\n%s", got)
	}
}

func TestWrap_leavesTasksOutOfLists(t *testing.T) {
	const (
		task = `{"Names":["/other/link","/web.1.a"],"Labels":{` + labels + `}}`
		rest = `{"Names":["/web.1.a"],"State":"paused","Labels":{` + labels + `}},` +
			`{"Names":["/committed"],"Labels":{` + labels + `}},{"Names":["/plain"],"Unknown":1}`
	)
	for list, want := range map[string]string{
		"[" + task + "," + rest + "]\n": "[" + rest + "]", "[" + task + "]": "[]", `{"message":"no"}`: `{"message":"no"}`,
	} {
		if got := filtered(t, "/containers/json", "1", list); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
