// Package actions changes services, nodes and other objects through the Docker API.
//
// GET /actions/{kind}/{id}/{action} computes a plan from the current state: what will happen, or why it
// is refused, with a form. POST of the form does it. GET never changes anything.
package actions

import (
	"context"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/ui/model"
)

// Layout writes a page with this title and content.
type Layout func(w http.ResponseWriter, r *http.Request, title string, content template.HTML)

// requestTimeout limits how long Docker may take. Stopping a container takes as long as its grace
// period.
const requestTimeout = 2 * time.Minute

// Feed provides views, and is told of the tasks that actions stop. [model.Model] implements it.
type Feed interface {
	model.Feed
	ExpectStop(task string) (cancel func())
}

type handler struct {
	feed     Feed
	api      *skepclient.Client
	readOnly bool
	root     string
	layout   Layout
}

// New returns the handler of everything below /actions/. With readOnly it refuses all actions. Links begin
// with root.
func New(feed Feed, api *skepclient.Client, readOnly bool, root string, layout Layout) http.Handler {
	h := &handler{feed: feed, api: api, readOnly: readOnly, root: root, layout: layout}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /actions/{kind}/{id}/{action}", h.show)
	mux.HandleFunc("POST /actions/{kind}/{id}/{action}", h.do)
	return mux
}

// show writes what the action will do, and the form that does it.
func (h *handler) show(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	p, err := h.plan(ctx, r)
	if err != nil {
		h.fail(w, r, err)
		return
	}
	h.write(w, r, http.StatusOK, dialog{plan: p, Back: h.backFrom(r, p)})
}

// do carries the action out if its object still is what the form has shown.
func (h *handler) do(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := readForm(w, r); err != nil {
		h.fail(w, r, err)
		return
	}
	p, err := h.plan(ctx, r)
	if err != nil {
		h.fail(w, r, err)
		return
	}
	d := dialog{plan: p, Back: localPath(r.PostForm.Get("back"), p.home)}
	p.fill(r.PostForm)
	switch {
	case p.Refused != "":
		h.write(w, r, http.StatusConflict, d)
		return
	case r.PostForm.Get("state") != p.State || p.isOvertaken(r.PostForm):
		d.Problem = "This has changed since the page was opened. Nothing was done; below is what would happen now."
		h.write(w, r, http.StatusConflict, d)
		return
	}
	if p.risks != nil {
		if d.Risks = p.risks(r.PostForm); len(d.Risks) > 0 && r.PostForm.Get("accepted") != d.Accepted() {
			h.write(w, r, http.StatusOK, d)
			return
		}
	}
	warnings, err := p.apply(ctx, r.PostForm)
	warnings = slices.DeleteFunc(warnings, func(w string) bool { return slices.Contains(d.Risks, w) }) // the user has accepted them
	switch {
	case err != nil:
		d.Problem = sentenceOf(err)
		h.write(w, r, statusOf(err), d)
	case len(warnings) > 0:
		h.write(w, r, http.StatusOK, dialog{plan: &plan{Title: p.Title, Effects: warnings}, Done: true, Back: d.Back})
	default:
		http.Redirect(w, r, h.root+d.Back, http.StatusSeeOther)
	}
}

// plan returns what the requested action would do now.
func (h *handler) plan(ctx context.Context, r *http.Request) (*plan, error) {
	if h.readOnly {
		return nil, errdefs.ErrPermissionDenied.WithMessage("this page may only read: skep ui runs with --read-only")
	}
	kind, action := r.PathValue("kind"), r.PathValue("action")
	planFor, ok := planners()[kind+" "+action]
	if !ok {
		return nil, errdefs.ErrNotFound.WithMessage("there is no action " + action + " for a " + kind)
	}
	view := h.feed.View()
	if needed := roleFor(kind); !view.Allows(needed) {
		return nil, errdefs.ErrPermissionDenied.WithMessage(
			fmt.Sprintf("this needs the role %s, and user %s has the role %s", needed, view.User.Name, view.User.Role))
	}
	id := idOf(view, kind, r.PathValue("id"))
	p, err := planFor(ctx, &target{api: h.api, feed: h.feed, view: view, id: id, query: r.URL.Query()})
	if err == nil && p.home == "" {
		p.home = "/" + kind + "s"
	}
	return p, err
}

// roleFor returns the least role that may change a kind of object.
func roleFor(kind string) access.Role {
	if slices.Contains([]string{"stack", "service", "network", "secret", "config"}, kind) {
		return access.Deployer
	}
	return access.Admin
}

// backFrom returns the page to return to after the action: where the user comes from, unless that is the
// page of what the action removes.
func (h *handler) backFrom(r *http.Request, p *plan) string {
	from, err := url.Parse(r.Referer())
	if err != nil || from.Host != r.Host || strings.HasPrefix(from.Path, h.root+"/actions/") {
		return p.home
	}
	// The page may have the object's name in its address, and the action its ID.
	isOwnPage := strings.HasPrefix(from.Path, h.root+"/"+r.PathValue("kind")+"s/")
	if p.removes && (isOwnPage || strings.HasSuffix(from.Path, "/"+r.PathValue("id"))) {
		return p.home
	}
	return localPath(strings.TrimPrefix(from.RequestURI(), h.root), p.home)
}

// localPath returns path if it is one on this server, and otherwise the alternative.
func localPath(path, otherwise string) string {
	u, err := url.Parse(path)
	if err != nil || u.IsAbs() || u.Host != "" || !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") ||
		strings.ContainsAny(path, "\\\r\n\t") {
		return otherwise
	}
	return path
}

// statusOf returns the HTTP status for an error of the Docker API.
func statusOf(err error) int {
	switch {
	case errdefs.IsNotFound(err):
		return http.StatusNotFound
	case errdefs.IsInvalidArgument(err):
		return http.StatusBadRequest
	case errdefs.IsPermissionDenied(err), errdefs.IsUnauthorized(err):
		return http.StatusForbidden
	case errdefs.IsConflict(err), errdefs.IsFailedPrecondition(err), errdefs.IsAborted(err):
		return http.StatusConflict
	}
	return http.StatusBadGateway
}
