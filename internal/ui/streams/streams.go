// Package streams has the logs of services, tasks and containers, and terminals in containers.
package streams

import (
	"context"
	"embed"
	"html/template"
	"net/http"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/pages"
)

// Layout writes a page with this title and content.
type Layout func(w http.ResponseWriter, r *http.Request, title string, content template.HTML)

//go:embed assets
var assets embed.FS

//go:embed logs.html terminal.html
var templateFiles embed.FS

type handler struct {
	feed   model.Feed
	api    *client.Client
	layout Layout
	pages  *template.Template
	assets string // address of the assets, with a hash of them
}

// New returns the handler of everything below /logs/ and /terminal/. Links begin with root.
func New(feed model.Feed, api *client.Client, root string, layout Layout) http.Handler {
	templates := template.New("").Funcs(template.FuncMap{"root": func() string { return root }})
	h := &handler{
		feed: feed, api: api, layout: layout,
		pages:  template.Must(templates.ParseFS(templateFiles, "*.html")),
		assets: "/logs/assets/" + pages.HashOf(assets) + "/",
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+h.assets+"{file...}", serveAsset)
	logs := map[string]finder{"stack": h.stackLog, "service": h.serviceLog, "task": h.taskLog, "container": h.containerLog}
	for kind, find := range logs {
		mux.HandleFunc("GET /logs/"+kind+"/{id}", h.showLog(find))
		mux.HandleFunc("GET /logs/"+kind+"/{id}/stream", h.followLog(find))
		mux.HandleFunc("GET /logs/"+kind+"/{id}/text", h.downloadLog(find))
	}
	mux.HandleFunc("GET /terminal/{container}", h.showTerminal)
	mux.HandleFunc("GET /terminal/{container}/connect", h.connectTerminal)
	return mux
}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	http.ServeFileFS(w, r, assets, "assets/"+r.PathValue("file"))
}

// write renders one of the templates as a page.
func (h *handler) write(w http.ResponseWriter, r *http.Request, name, title string, data any) {
	var text strings.Builder
	if err := h.pages.ExecuteTemplate(&text, name, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h.layout(w, r, title, template.HTML(text.String())) // the output of a template
}

// explain returns a sentence for why Docker does not find a container. A Docker Engine knows only those
// of its own machine, even if it manages the swarm that runs them.
func (h *handler) explain(err error, container string) string {
	if t := taskOf(h.feed.View(), container); errdefs.IsNotFound(err) && t != nil && t.Node != nil {
		return t.Name + " runs on " + t.Node.Name + ", and this Docker API only reaches the containers of its own machine. " +
			"Start skep ui with the API of " + t.Node.Name + ", for example: skep ui --host ssh://" + t.Node.Name
	}
	return err.Error()
}

// taskOf returns the task that a container belongs to, or nil.
func taskOf(view *model.View, container string) *model.Task {
	for _, n := range view.Nodes {
		for _, t := range n.Tasks {
			if t.Container != "" && t.Container == container {
				return t
			}
		}
	}
	return nil
}

// nameOf returns the name of a container for titles.
func (h *handler) nameOf(ctx context.Context, id string) (name string, running bool, err error) {
	found, err := h.api.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return "", false, err
	}
	name = strings.TrimPrefix(found.Container.Name, "/")
	if t := taskOf(h.feed.View(), found.Container.ID); t != nil {
		name = t.Name
	}
	return name, found.Container.State != nil && found.Container.State.Running, nil
}
