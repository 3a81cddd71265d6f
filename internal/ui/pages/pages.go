// Package pages renders views of a cluster as HTML, and keeps open pages current.
//
// # Pages of other packages
//
// [Layout] puts any content between the header and the end of a page. The content has its own <h1>.
//
// # Dialogs
//
// A link with the attribute data-dialog opens the main part of the page that it leads to in a <dialog>.
// Forms in it are sent by the script: if the answer is a redirect, the dialog closes, and otherwise it
// shows the answer. A link with data-close closes it. Without scripts, all of them are normal pages.
//
// # Live pages
//
// /live?page=/services renders that page whenever there is a newer view, and sends its <main> as a
// server-sent event if it has changed. The script changes only the elements that differ. It matches them
// by their IDs, so each row of a table needs one to keep the user's focus and selection. Templates
// put no white space between rows: with it, the time to match them grows with the square of their number.
package pages

import (
	"html/template"
	"net/http"
	"net/url"
	"strings"

	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/checkup"
	"github.com/skep/skep/internal/ui/definition"
	"github.com/skep/skep/internal/ui/deployments"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/ondemand"
	"github.com/skep/skep/internal/ui/usage"
)

// Options change what pages have.
type Options struct {
	// Root is the path that browsers put before each address, and that is removed from their requests; "" for none.
	Root     string
	ReadOnly bool              // no links to actions and terminals
	Usage    *usage.Sampler    // for charts of use; nil for none
	Doctor   *checkup.Examiner // for the findings of skep doctor; nil for none
	// Deployments deploys pasted Compose files, and has the histories of stacks; nil for none.
	Deployments *deployments.Runner

	Definitions *definition.Source // of services; nil for none

	Status    *ondemand.Poller[*swarmstatus.Status]   // for the answer of skep status; nil for none
	Sizes     *ondemand.Poller[[]volumestatus.Volume] // for the volumes with their sizes; nil for none
	Snapshots SnapshotSource                          // for the lists of the repository; nil for none
}

type handler struct {
	feed      model.Feed
	options   Options
	templates *template.Template
}

// New returns the handler of all pages that show the cluster.
func New(feed model.Feed, o Options) http.Handler { return newHandler(feed, o).routes() }

func newHandler(feed model.Feed, o Options) *handler {
	return &handler{feed: feed, options: o, templates: parseTemplates(o.Root)}
}

func (h *handler) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /live", h.live)
	mux.HandleFunc("GET "+static("{file...}"), serveStatic)
	mux.Handle("GET /static/", http.NotFoundHandler())                                // assets of another version
	mux.HandleFunc("GET /favicon.ico", func(w http.ResponseWriter, r *http.Request) { // of pages without this package's layout
		http.Redirect(w, r, h.options.Root+static("icon.svg"), http.StatusFound)
	})
	mux.HandleFunc("GET /deploy", h.forDeployers(h.showDeploy))
	mux.HandleFunc("POST /deploy", h.forDeployers(h.deploy))
	mux.HandleFunc("GET /stacks/{stack}/rollback/{number}", h.forDeployers(h.rollback))
	mux.HandleFunc("POST /stacks/{stack}/rollback/{number}", h.forDeployers(h.rollback))
	mux.HandleFunc("POST /deployments/{id}/stop", h.forDeployers(h.stopDeployment))
	mux.HandleFunc("GET /snapshots/{stack}", h.listSnapshots)
	mux.HandleFunc("GET /repository", h.listSnapshots)
	mux.HandleFunc("GET /", h.show)
	return mux
}

// show writes a page.
func (h *handler) show(w http.ResponseWriter, r *http.Request) {
	h.awaitStatus(r.Context(), r.URL)
	view := h.feed.View()
	page := h.pageOf(view, r.URL)
	h.inspect(r.Context(), page, r.URL)
	content, err := h.render(page)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	status := http.StatusOK
	if page.template == "missing" {
		status = http.StatusNotFound
	}
	live := url.Values{"page": {r.URL.RequestURI()}}
	layout{
		Title: page.Title, Section: page.Section, View: view, Live: "/live?" + live.Encode(), Content: content,
	}.write(w, status, h.templates)
}

// render returns the <main> element of a page.
func (h *handler) render(p *page) (template.HTML, error) {
	h.addUsage(p)
	h.addDiagnosis(p)
	content, err := h.execute(p.template, p)
	return `<main id="page" tabindex="-1">` + content + "</main>", err
}

func (h *handler) execute(name string, data any) (template.HTML, error) {
	var text strings.Builder
	err := h.templates.ExecuteTemplate(&text, name, data)
	return template.HTML(text.String()), err
}
