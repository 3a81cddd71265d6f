//go:build linux

package ui_test

import (
	"fmt"
	"html/template"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/cdproto/systeminfo"
	"github.com/chromedp/chromedp"

	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/pages"
)

// madeUp is a cluster that only exists in views.
type madeUp struct {
	mu      sync.Mutex // guards the fields below
	view    *model.View
	changed chan struct{}
}

func (m *madeUp) View() *model.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.view
}

func (m *madeUp) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

func (m *madeUp) set(v *model.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.view != nil {
		v.Version = m.view.Version + 1
		close(m.changed)
	}
	m.view, m.changed = v, make(chan struct{})
}

// manyTasks returns a view with one service on many nodes. One of its tasks has a state of its own.
func manyTasks(nodes, tasks, special int, state string) *model.View {
	v := &model.View{Kind: model.Swarm, Name: "made-up"}
	for i := range nodes {
		v.Nodes = append(v.Nodes, &model.Node{ID: fmt.Sprintf("node%d", i), Name: fmt.Sprintf("n%d", i), State: "ready", Availability: "active"})
	}
	s := &model.Service{ID: "web", Name: "<b>web</b>", Mode: "replicated", Desired: tasks, Running: tasks}
	v.Services = []*model.Service{s}
	for i := range tasks {
		n := v.Nodes[i%nodes]
		t := &model.Task{ID: fmt.Sprintf("task%d", i), Name: fmt.Sprintf("<b>web</b>.%d", i), Service: s, Node: n, Container: fmt.Sprintf("container%d", i), State: "running", Desired: "running"}
		if i == special {
			t.State = state
		}
		s.Tasks, n.Tasks = append(s.Tasks, t), append(n.Tasks, t)
	}
	return v
}

// servePages serves the pages of a made-up cluster, and a dialog that counts how often it was confirmed.
func servePages(t *testing.T, feed model.Feed) string {
	t.Helper()
	confirmed := 0
	mux := http.NewServeMux()
	mux.Handle("/", pages.New(feed, pages.Options{}))
	mux.HandleFunc("GET /actions/", func(w http.ResponseWriter, r *http.Request) {
		pages.Layout(feed, "")(w, r, "Sure?", `<h1>Sure?</h1><form method="post" action="/actions/do"><input name="n" aria-label="Number"><button>Do it</button> <a href="/" data-close>Cancel</a></form>`)
	})
	mux.HandleFunc("POST /actions/", func(w http.ResponseWriter, r *http.Request) {
		if confirmed++; r.FormValue("n") == "" {
			content := fmt.Sprintf("<h1>A number is missing</h1><p>Asked %d times.</p>", confirmed)
			pages.Layout(feed, "")(w, r, "Sure?", template.HTML(content))
			return
		}
		http.Redirect(w, r, "/services/web", http.StatusSeeOther)
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'")
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL
}

func TestPages_changeUnderTheHandsOfTheUser(t *testing.T) {
	feed := &madeUp{}
	feed.set(manyTasks(7, 150, 9, "running"))
	b := newBrowser(t, servePages(t, feed)+"/services/web")
	b.wantText(t, "h1", "<b>web</b>")

	b.focus(t, "Terminal in <b>web</b>.70")
	before, err := evaluate[float64](b, `(() => {
		window.row = document.activeElement.closest('tr');
		getSelection().selectAllChildren(row.querySelector('th'));
		return scrollY;
	})()`)
	if err != nil || before == 0 {
		t.Fatalf("the page is at %v: %v", before, err)
	}
	feed.set(manyTasks(7, 150, 9, "failed"))
	b.wantText(t, "#t-task9", "failed")
	b.eventually(t, "the same focus, selection, scroll position and rows", fmt.Sprintf(
		`row.isConnected && row.contains(document.activeElement) && getSelection().toString().includes('.70') && Math.abs(scrollY - %f) < 200`, before))
}

func TestPages_filterWithTheKeyboard(t *testing.T) {
	feed := &madeUp{}
	feed.set(manyTasks(7, 150, 9, "running"))
	b := newBrowser(t, servePages(t, feed)+"/tasks")
	b.eventually(t, "all tasks", "document.querySelectorAll('#task-rows tr').length === 150")
	b.typeText(t, "/n3")
	b.eventually(t, "the tasks of n3", "document.querySelectorAll('#task-rows tr').length === 21 && location.search === '?q=n3'")
	feed.set(manyTasks(7, 150, 10, "failed"))
	b.wantText(t, "#t-task10", "failed")
	b.typeText(t, " failed")
	b.eventually(t, "one task", "document.querySelectorAll('#task-rows tr').length === 1 && document.activeElement.value === 'n3 failed'")
}

func TestPages_dialogs(t *testing.T) {
	feed := &madeUp{}
	feed.set(manyTasks(7, 150, 9, "running"))
	b := newBrowser(t, servePages(t, feed)+"/services/web")
	b.press(t, "Scale")
	b.wantText(t, "dialog[open]", "Sure?")
	feed.set(manyTasks(7, 150, 9, "failed"))
	b.wantText(t, "#t-task9", "failed")
	b.press(t, "Do it")
	b.wantText(t, "dialog[open]", "Asked 1 times.")
	b.typeText(t, "\x1b")
	b.eventually(t, "a closed dialog", "!document.querySelector('dialog[open]')")
	b.press(t, "Scale")
	b.fill(t, "Number", "5")
	b.press(t, "Do it")
	b.eventually(t, "a closed dialog", "!document.querySelector('dialog[open]') && location.pathname === '/services/web'")
}

// maxMemory is how much a page of a large cluster may need in the browser.
const maxMemory = 200 << 20

// maxRenderTime is the most processor time that a page of a large cluster may need to apply one change. It
// usually needs 50 ms. Unlike elapsed time, this barely grows when other tests run.
const maxRenderTime = 150 * time.Millisecond

// TestPages_large checks the cost of pages of 1,000 nodes with 20,000 tasks.
func TestPages_large(t *testing.T) {
	feed := &madeUp{}
	feed.set(manyTasks(1000, 20000, 9, "running"))
	address := servePages(t, feed)
	b := newBrowser(t, address+"/services")
	for _, path := range []string{"/", "/tasks", "/nodes"} {
		b.do(t, chromedp.Navigate(address+path))
		if memory := pageMemory(t, b); memory > maxMemory {
			t.Errorf("%s needs %d MiB", path, memory>>20)
		}
	}
	b.do(t, chromedp.Navigate(address))
	b.eventually(t, "a connection", "document.querySelector('.live.on')")
	if _, err := chromedp.Call(b.ctx, performance.Enable, performance.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	const changes = 5
	before := renderTime(t, b)
	for node := 10; node < 10+changes; node++ {
		feed.set(manyTasks(1000, 20000, node, "failed"))
		b.wantText(t, fmt.Sprint("#n-node", node), "19")
	}
	took := (renderTime(t, b) - before) / changes
	t.Logf("a change takes %v", took)
	if took <= 0 || took > maxRenderTime {
		t.Errorf("a change takes %v of processor time, want at most %v", took, maxRenderTime)
	}
}

// renderTime returns the processor time that the main thread of the page has used.
func renderTime(t *testing.T, b *browser) time.Duration {
	t.Helper()
	answer, err := chromedp.Call(b.ctx, performance.GetMetrics, cdp.Empty{})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range answer.Metrics {
		if m.Name == "ThreadTime" {
			return time.Duration(m.Value * float64(time.Second))
		}
	}
	return 0
}

// pageMemory returns the memory of the largest process that renders pages, with its share of what it has
// in common with others.
func pageMemory(t *testing.T, b *browser) (largest int) {
	t.Helper()
	all, err := chromedp.CallBrowser(b.ctx, systeminfo.GetProcessInfo, cdp.Empty{})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all.ProcessInfo {
		if p.Type != "renderer" {
			continue
		}
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", p.ID))
		if err != nil {
			continue // it has ended
		}
		_, rest, _ := strings.Cut(string(text), "\nPss:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			t.Fatal(err)
		}
		largest = max(largest, kib<<10)
	}
	if largest == 0 {
		t.Fatal("no process renders pages")
	}
	return largest
}
