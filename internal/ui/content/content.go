// Package content serves the page of one secret or config. It asks the Docker API for each request, because views
// have neither labels nor data. It never shows the data of a secret.
package content

import (
	"bytes"
	"context"
	_ "embed"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

//go:embed content.html
var pageText string

// requestTimeout limits how long Docker may take.
const requestTimeout = 30 * time.Second

// Layout writes a page with this title and content.
type Layout func(w http.ResponseWriter, r *http.Request, title string, content template.HTML)

type handler struct {
	feed     model.Feed
	api      *client.Client
	readOnly bool
	root     string
	layout   Layout
	template *template.Template
}

// New returns the handler of /secrets/NAME and /configs/NAME, which also take IDs. Links begin with root.
func New(feed model.Feed, api *client.Client, readOnly bool, root string, layout Layout) http.Handler {
	h := &handler{feed, api, readOnly, root, layout, template.Must(template.New("").Parse(pageText))}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /secrets/{ref}", func(w http.ResponseWriter, r *http.Request) { h.show(w, r, "secret") })
	mux.HandleFunc("GET /configs/{ref}", func(w http.ResponseWriter, r *http.Request) { h.show(w, r, "config") })
	return mux
}

// page is what the template shows.
type page struct {
	swarm.Meta
	swarm.Annotations
	Root, Kind, ID string
	Problem        string // why there is nothing to show
	Templating     *swarm.Driver
	UsedBy         []*model.Service
	FormerUsers    []string // see model.Secret

	Size int    // of a config, in bytes
	Text string // of a config; "" if it is binary

	CanChange, CanRemove bool
}

func (h *handler) show(w http.ResponseWriter, r *http.Request, kind string) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	p, view, status := &page{Root: h.root, Kind: kind}, h.feed.View(), http.StatusOK
	switch err := h.inspect(ctx, view, p, r.PathValue("ref")); {
	case errdefs.IsNotFound(err):
		p.Name, p.Problem, status = "Not found", err.Error(), http.StatusNotFound
	case err != nil:
		p.Name, p.Problem, status = "This cannot be shown", err.Error(), http.StatusBadGateway
	default:
		p.UsedBy = usersOf(view, kind, p.Name)
		for _, listed := range slices.Concat(view.Secrets, view.Configs) {
			if listed.ID == p.ID {
				p.FormerUsers = listed.FormerUsers
			}
		}
		isFormer := p.Labels[skeplabel.FormerOf] != ""
		p.CanChange = !h.readOnly && !isFormer && view.ManagedBySkep()
		p.CanRemove = !h.readOnly && !isFormer && len(p.UsedBy)+len(p.FormerUsers) == 0
	}
	var text strings.Builder
	if err := h.template.Execute(&text, p); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h.layout(statusWriter{w, status}, r, p.Name, template.HTML(text.String())) // the output of a template
}

// inspect fills p with what the API has.
func (h *handler) inspect(ctx context.Context, view *model.View, p *page, ref string) error {
	if !view.Allows(access.Deployer) {
		return errdefs.ErrNotFound.WithMessage("The role " + string(view.User.Role) + " does not allow this page.")
	}
	if p.Kind == "secret" {
		found, err := h.api.SecretInspect(ctx, ref, client.SecretInspectOptions{})
		s := found.Secret
		p.ID, p.Meta, p.Annotations, p.Templating = s.ID, s.Meta, s.Spec.Annotations, s.Spec.Templating
		return err
	}
	found, err := h.api.ConfigInspect(ctx, ref, client.ConfigInspectOptions{})
	c := found.Config
	p.ID, p.Meta, p.Annotations, p.Templating = c.ID, c.Meta, c.Spec.Annotations, c.Spec.Templating
	p.Size = len(c.Spec.Data)
	if utf8.Valid(c.Spec.Data) && !bytes.Contains(c.Spec.Data, []byte{0}) {
		p.Text = string(c.Spec.Data)
	}
	return err
}

// usersOf returns the services that use a secret or config.
func usersOf(view *model.View, kind, name string) (users []*model.Service) {
	for _, s := range view.Services {
		used := s.Configs
		if kind == "secret" {
			used = s.Secrets
		}
		if slices.Contains(used, name) {
			users = append(users, s)
		}
	}
	return users
}

// statusWriter replaces the status that the layout sends.
type statusWriter struct {
	http.ResponseWriter
	status int
}

func (w statusWriter) WriteHeader(int) { w.ResponseWriter.WriteHeader(w.status) }
