package pages

import (
	"cmp"
	"embed"
	"html/template"
	"net/http"
	"slices"
	"strings"

	"github.com/skep/skep/internal/ui/model"
)

//go:embed templates
var templateFiles embed.FS

// parseTemplates returns the templates of pages whose addresses begin with root.
func parseTemplates(root string) *template.Template {
	all := template.New("").Funcs(functions()).Funcs(template.FuncMap{"root": func() string { return root }})
	return template.Must(all.ParseFS(templateFiles, "templates/*.html"))
}

// layout is what surrounds the content of a page.
type layout struct {
	Title   string
	Section string // of the navigation, such as services
	View    *model.View
	Live    string // address of its changes; "" if it has none
	Content template.HTML
}

// link is a link of the navigation.
type link struct{ Section, Address, Name string }

// Links returns the navigation. Without a swarm there are no services.
func (l layout) Links() []link {
	all := []link{
		{"overview", "/", "Overview"}, {"stacks", "/stacks", "Stacks"},
		{"services", "/services", "Services"}, {"tasks", "/tasks", "Tasks"},
		{"nodes", "/nodes", "Nodes"}, {"containers", "/containers", "Containers"}, {"networks", "/networks", "Networks"},
		{"volumes", "/volumes", "Volumes"}, {"snapshots", "/snapshots", "Snapshots"},
		{"secrets", "/secrets", "Secrets"}, {"configs", "/configs", "Configs"}, {"events", "/events", "Events"},
	}
	hasSwarm := cmp.Or(l.View.Kind, model.Swarm) == model.Swarm
	return slices.DeleteFunc(all, func(to link) bool {
		if to.Section == "snapshots" {
			return !l.View.SupportsSnapshots
		}
		needsSwarm := slices.Contains([]string{"stacks", "services", "tasks", "secrets", "configs"}, to.Section)
		return needsSwarm && !hasSwarm || isHidden(l.View, to.Section)
	})
}

// Layout returns a function that writes a full page with a title and content of another package. root is that of
// [Options].
func Layout(feed model.Feed, root string) func(http.ResponseWriter, *http.Request, string, template.HTML) {
	templates := parseTemplates(root)
	return func(w http.ResponseWriter, r *http.Request, title string, content template.HTML) {
		page := layout{Title: title, Section: sectionOf(r.URL.Path), View: feed.View(), Content: content}
		page.write(w, http.StatusOK, templates)
	}
}

// sectionOf returns where the object of a page belongs, such as services for /logs/service/web.
func sectionOf(path string) string {
	kind, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if kind == "terminal" {
		return "containers"
	}
	if kind == "secrets" || kind == "configs" {
		return kind
	}
	object, _, _ := strings.Cut(rest, "/")
	return object + "s"
}

func (l layout) write(w http.ResponseWriter, status int, templates *template.Template) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = templates.ExecuteTemplate(w, "layout", l) // fails only if the browser has left
}
