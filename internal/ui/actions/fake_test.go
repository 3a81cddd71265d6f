package actions

import (
	"cmp"
	"encoding/json"
	"html/template"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/ui/model"
)

// fakeDocker answers GET requests from a map, and records the others.
type fakeDocker struct {
	objects map[string]any // by path, without the API version
	refuse  string         // the error of all changes
	status  int            // with which it refuses; 0 means 500
	warns   []string       // the warnings of all changes

	mu    sync.Mutex
	calls []string // method, path and query
	body  []byte   // of the last change
}

// failure is an object of fakeDocker that is sent as an error.
type failure struct {
	status  int
	Message string `json:"message"`
}

var versionPrefix = regexp.MustCompile(`^/v1\.\d+`)

func (f *fakeDocker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := versionPrefix.ReplaceAllString(r.URL.Path, "")
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Api-Version", "1.44")
	if path == "/_ping" {
		return
	}
	if r.Method == http.MethodGet {
		o, ok := f.objects[path]
		if !ok {
			o = failure{http.StatusNotFound, path + " not found"}
		}
		if refusal, isFailure := o.(failure); isFailure {
			w.WriteHeader(refusal.status)
		}
		_ = json.NewEncoder(w).Encode(o)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, r.Method+" "+path+"?"+r.URL.RawQuery)
	f.body, _ = io.ReadAll(r.Body)
	if f.refuse != "" {
		w.WriteHeader(cmp.Or(f.status, http.StatusInternalServerError))
		_ = json.NewEncoder(w).Encode(map[string]string{"message": f.refuse})
		return
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"Warnings": f.warns})
}

type fixedFeed struct {
	view     *model.View
	expected map[string]bool // the tasks that are expected to stop
}

func (f fixedFeed) View() *model.View        { return f.view }
func (f fixedFeed) Changed() <-chan struct{} { return nil }

func (f fixedFeed) ExpectStop(task string) func() {
	f.expected[task] = true
	return func() { delete(f.expected, task) }
}

// page is the handler under test, with a browser that has no scripts.
type page struct {
	http.Handler
	docker *fakeDocker
	feed   fixedFeed
	from   string // the page with the link to the action
}

func newPage(t *testing.T, view *model.View, objects map[string]any, readOnly bool) *page {
	t.Helper()
	docker := &fakeDocker{objects: objects}
	server := httptest.NewServer(docker)
	t.Cleanup(server.Close)
	api, err := client.New(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	layout := func(w http.ResponseWriter, _ *http.Request, title string, content template.HTML) {
		_, _ = io.WriteString(w, "<title>"+template.HTMLEscapeString(title)+"</title>"+string(content))
	}
	feed := fixedFeed{view, map[string]bool{}}
	return &page{New(feed, skepclient.New(api), readOnly, "", layout), docker, feed, "http://example.com/nodes?sort=name"}
}

func (p *page) get(path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.Header.Set("Referer", p.from)
	p.ServeHTTP(w, r)
	return w
}

var input = regexp.MustCompile(`<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"`)

var checkedBox = regexp.MustCompile(`<input type="checkbox"[^>]* checked>`)

// submit sends the form of an action with these fields changed.
func (p *page) submit(path string, fields ...string) *httptest.ResponseRecorder {
	form := url.Values{}
	for _, f := range input.FindAllStringSubmatch(p.get(path).Body.String(), -1) {
		if f[2] != "yes" {
			form.Set(f[1], f[2])
		}
	}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return p.post(path, form)
}

func (p *page) post(path string, form url.Values) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	p.ServeHTTP(w, r)
	return w
}

func wantText(t *testing.T, w *httptest.ResponseRecorder, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(w.Body.String(), template.HTMLEscapeString(text)) {
			t.Errorf("the page lacks %q:\n%s", text, w.Body)
		}
	}
}

// wantDialogs checks what the dialogs of actions say.
func wantDialogs(t *testing.T, p *page, dialogs map[string][]string) {
	t.Helper()
	for action, texts := range dialogs {
		wantText(t, p.get("/actions/"+action), texts...)
	}
	if len(p.docker.calls) > 0 {
		t.Errorf("GET has changed something: %q", p.docker.calls)
	}
}

// wantRefusals checks that actions give a reason and do nothing, even if their form is sent.
func wantRefusals(t *testing.T, p *page, reasons map[string]string) {
	t.Helper()
	for action, reason := range reasons {
		w := p.submit("/actions/" + action)
		wantText(t, w, reason)
		if w.Code != http.StatusConflict || len(p.docker.calls) > 0 {
			t.Errorf("%s: answer is %d, requests are %q", action, w.Code, p.docker.calls)
		}
	}
}

// wantRequests checks which request each action makes.
func wantRequests(t *testing.T, p *page, requests map[string]string) {
	t.Helper()
	for action, want := range requests {
		p.docker.calls = nil
		w := p.submit("/actions/" + action)
		if w.Code != http.StatusSeeOther || !slices.Equal(p.docker.calls, []string{want}) {
			t.Errorf("%s: answer is %d, requests are %q, want %q\n%s", action, w.Code, p.docker.calls, want, w.Body)
		}
	}
}

func wantNoText(t *testing.T, w *httptest.ResponseRecorder, text string) {
	t.Helper()
	if strings.Contains(w.Body.String(), template.HTMLEscapeString(text)) {
		t.Errorf("the page has %q:\n%s", text, w.Body)
	}
}
