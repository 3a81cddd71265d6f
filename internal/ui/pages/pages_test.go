package pages

import (
	"html/template"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

func get(t *testing.T, h http.Handler, path string) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w
}

// paths returns all pages of a view.
func paths(v *model.View) []string {
	all := []string{"/", "/services", "/tasks", "/nodes", "/containers", "/networks", "/volumes", "/secrets", "/configs", "/events"}
	for _, s := range v.Services {
		all = append(all, "/services/"+s.ID)
		for _, t := range s.Tasks {
			all = append(all, "/tasks/"+t.ID)
		}
	}
	for _, n := range v.Nodes {
		all = append(all, "/nodes/"+n.ID)
	}
	for _, c := range v.Containers {
		all = append(all, "/containers/"+c.ID)
	}
	return all
}

func TestPages_haveNoScriptsOrStylesInThem(t *testing.T) {
	v := shop(time.Now())
	h := New(newFakeFeed(v), Options{})
	inline := regexp.MustCompile(`(?i)<script[^>]*>[^<]|<style|\sstyle=|\son[a-z]+=|javascript:`)
	for _, path := range paths(v) {
		w := get(t, h, path)
		if w.Code != http.StatusOK {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
		if found := inline.FindString(w.Body.String()); found != "" {
			t.Errorf("%s has %q", path, found)
		}
	}
}

func TestPages_haveUniqueIDs(t *testing.T) {
	v := shop(time.Now())
	h := New(newFakeFeed(v), Options{})
	ids := regexp.MustCompile(`\sid="([^"]*)"`)
	for _, path := range paths(v) {
		seen := make(map[string]bool)
		for _, id := range ids.FindAllStringSubmatch(get(t, h, path).Body.String(), -1) {
			if seen[id[1]] {
				t.Errorf("%s has the ID %q twice", path, id[1])
			}
			seen[id[1]] = true
		}
	}
}

func TestPages_showNamesAndMessagesAsText(t *testing.T) {
	const evil = "<img src=x onerror=alert(1)>\"'\x00(<p id=\"page\">&amp;"
	v := shop(time.Now())
	v.Name, v.Problem = evil, evil
	for _, n := range v.Nodes {
		n.Name, n.Message, n.Engine, n.Addr, n.Labels = evil, evil, evil, evil, map[string]string{evil: evil}
	}
	for _, s := range v.Services {
		s.Name, s.Stack, s.Image, s.Problem, s.Labels = evil, evil, evil, evil, map[string]string{evil: evil}
		s.Ports, s.Networks, s.Secrets = []string{evil}, []string{evil}, []string{evil}
		for _, task := range s.Tasks {
			task.Name, task.Message, task.Error, task.Image = evil, evil, evil, evil
		}
	}
	for _, c := range v.Containers {
		c.Name, c.Image, c.Node, c.Stack, c.Status, c.State = evil, evil, evil, evil, evil, evil
	}
	for _, n := range v.Networks {
		n.Name, n.UsedBy = evil, []string{evil}
	}
	for _, e := range v.Events {
		e.Name, e.Detail, e.Action = evil, evil, evil
	}
	v.Volumes[0].Name, v.Secrets[0].Name, v.Configs[0].Name = evil, evil, evil
	h := New(newFakeFeed(v), Options{})
	for _, path := range append(paths(v), "/services?q=%3Cimg+src%3Dx", "/nodes/%3Cimg%20src=x%3E") {
		body := get(t, h, path).Body.String()
		if strings.Contains(body, "<img") || strings.Count(body, `id="page"`) != 1 {
			t.Errorf("%s has a name as HTML", path)
		}
	}
}

func TestPages_readOnlyHaveNoActions(t *testing.T) {
	v := shop(time.Now())
	h := New(newFakeFeed(v), Options{ReadOnly: true})
	for _, path := range paths(v) {
		if found := regexp.MustCompile(`href="/(actions|terminal)/[^"]*`).FindString(get(t, h, path).Body.String()); found != "" {
			t.Errorf("%s has %s", path, found)
		}
	}
}

func TestPages_whatIsGone(t *testing.T) {
	h := New(newFakeFeed(shop(time.Now())), Options{})
	for _, path := range []string{"/services/gone", "/nodes/gone", "/tasks/gone", "/gone", "/containers/gone"} {
		if w := get(t, h, path); w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "<h1>Not found</h1>") {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
}

func TestPages_filter(t *testing.T) {
	h := New(newFakeFeed(large(400, time.Now())), Options{})
	for path, want := range map[string]string{
		"/nodes?q=node-0017":          ">1 of 400</output>",
		"/nodes?q=MANAGER+node-00":    ">5 of 400</output>",
		"/nodes?q=zone%3Da":           ">134 of 400</output>",
		"/nodes?q=nothing":            "Nothing matches “nothing”.",
		"/nodes":                      "1 to 200 of 400",
		"/nodes?from=200":             "201 to 400 of 400",
		"/nodes?from=9999":            "201 to 400 of 400",
		"/nodes?from=-7":              "1 to 200 of 400",
		"/tasks?q=service-003+node-0": "of 8,000",
	} {
		if body := get(t, h, path).Body.String(); !strings.Contains(body, want) {
			t.Errorf("%s has no %q", path, want)
		}
	}
}

func TestPages_withoutASwarm(t *testing.T) {
	v := &model.View{
		Kind: model.Engine, Name: "laptop", Nodes: []*model.Node{{ID: "n", Name: "laptop", State: "ready", Availability: "active"}},
		Containers: []*model.Container{{ID: "c", Name: "web", State: "running"}},
	}
	h := New(newFakeFeed(v), Options{})
	for path, want := range map[string]string{"/": `title="web: running"`, "/nodes": `data-label="Running">1</td>`, "/nodes/n": `<a href="/containers/c">`} {
		body := get(t, h, path).Body.String()
		if strings.Contains(body, "/services") || !strings.Contains(body, want) {
			t.Errorf("%s of an engine has services or no %s:\n%s", path, want, body)
		}
	}
	empty := New(newFakeFeed(&model.View{}), Options{})
	for _, path := range paths(&model.View{}) {
		if w := get(t, empty, path); w.Code != http.StatusOK {
			t.Errorf("%s without anything: %d", path, w.Code)
		}
	}
}

func TestLayout_pagesOfOthers(t *testing.T) {
	w := httptest.NewRecorder()
	Layout(newFakeFeed(&model.View{}), "")(w, httptest.NewRequest(http.MethodGet, "/logs/service/web", nil), "Logs of <web>", template.HTML("<h1>Logs</h1>"))
	for _, want := range []string{"<title>Logs of &lt;web&gt; · skep</title>", `<main id="page" tabindex="-1"><h1>Logs</h1></main>`, `href="/services" aria-current="page"`} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("the page has no %s", want)
		}
	}
	if strings.Contains(w.Body.String(), "data-live") {
		t.Error("the page asks for changes, which only those of this package have")
	}
}

func TestStatic(t *testing.T) {
	h := New(newFakeFeed(&model.View{}), Options{})
	for _, address := range regexp.MustCompile(`/static/[^"]+`).FindAllString(get(t, h, "/").Body.String(), -1) {
		w := get(t, h, address)
		if w.Code != http.StatusOK || !strings.Contains(w.Header().Get("Cache-Control"), "immutable") {
			t.Errorf("%s: %d, %s", address, w.Code, w.Header().Get("Cache-Control"))
		}
	}
	if w := get(t, h, "/static/old/style.css"); w.Code != http.StatusNotFound {
		t.Errorf("an asset with another hash: %d", w.Code)
	}
}
