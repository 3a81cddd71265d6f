package pages

import (
	"html/template"
	"net/url"
	"strings"
	"time"

	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/usage"
)

// page is what a template shows.
type page struct {
	Title   string
	Section string // of the navigation
	View    *model.View
	rights
	Data   any
	Usage  template.HTML // charts; "" if there are none
	Use    usage.Current
	Doctor *diagnosis // nil if skep doctor is not asked
	Status *status    // nil if the page does not show it, or if the server lacks it
	Sizes  *sizes     // on the page of volumes, if the managers measure them

	Inspected *inspected // on the pages of a service and of its tasks

	template string
	outdated <-chan struct{} // closed when there is a newer Doctor or deployment; nil for never
	measured <-chan struct{} // likewise for Usage, Use and Sizes
	polled   <-chan struct{} // likewise for Status
}

// pageOf returns the page at an address, or one that says that there is none.
func (h *handler) pageOf(v *model.View, u *url.URL) *page {
	section, id, _ := strings.Cut(strings.Trim(u.Path, "/"), "/")
	p := &page{Section: section, View: v, rights: rightsOf(v, h.options.ReadOnly), template: section}
	q := queryOf(u, p.rights)
	if v.IsEmpty() { // any other page would say that there is nothing, or nothing wrong
		p.Title, p.template = "Not connected", "unconnected"
		return p
	}
	if isHidden(v, section) {
		p.missing("The role " + string(v.User.Role) + " does not allow this page.")
		return p
	}
	h.addStatus(p)
	if h.fillStacks(p, id, q) {
		return p
	}
	if id != "" {
		p.template = strings.TrimSuffix(section, "s")
		h.fillDetails(p, id, q)
		return p
	}
	switch section {
	case "":
		p.Title, p.Section, p.template, p.Data = "Overview", "overview", "overview", overviewOf(v, p.Status, time.Now())
	case "services":
		p.Title, p.Data = "Services", tableOf(v.Services, q, serviceText)
	case "tasks":
		p.Title, p.Data = "Tasks", tableOf(allTasks(v), q, taskText)
	case "nodes":
		p.Title, p.Data = "Nodes", tableOf(nodeRows(v), q, nodeText)
	case "containers":
		p.Title, p.Data = "Containers", tableOf(v.Containers, q, containerText)
	case "networks":
		p.Title, p.Data = "Networks", tableOf(v.Networks, q, networkText)
	case "volumes":
		p.Title, p.Data = "Volumes", tableOf(v.Volumes, q, volumeText)
		h.addSizes(p)
	case "snapshots":
		if !v.SupportsSnapshots {
			p.missing("The server takes no snapshots, or has not answered yet.")
			break
		}
		p.Title, p.Data = "Snapshots", h.snapshotsOf(v, p.Status)
	case "secrets":
		p.Title, p.template, p.Data = "Secrets", "secrets", secretsOf("secret", v.Secrets, q)
	case "configs":
		p.Title, p.template, p.Data = "Configs", "secrets", secretsOf("config", v.Configs, q)
	case "events":
		p.Title, p.Data = "Events", eventsOf(v, p.Status, q)
	default:
		p.missing("There is no such page.")
	}
	return p
}

// fillDetails sets the content of the page of one object.
func (h *handler) fillDetails(p *page, id string, q query) {
	switch p.Section {
	case "services":
		if s := p.View.Service(id); s != nil {
			p.Title, p.Data = s.Name, serviceOf(s, q, time.Now())
			return
		}
	case "nodes":
		if n := p.View.Node(id); n != nil {
			p.Title, p.Data = n.Name, nodeOf(p.View, n, q)
			return
		}
	case "tasks":
		if t := p.View.Task(id); t != nil {
			p.Title, p.Data = t.Name, t
			return
		}
	case "containers":
		if c := p.View.Container(id); c != nil {
			p.Title, p.Data = taskName(c), c
			return
		}
	}
	p.missing("It may have been removed since the link was made.")
}

func (p *page) missing(why string) { p.Title, p.template, p.Data = "Not found", "missing", why }

// recently reports whether t is at most some minutes before now.
func recently(t, now time.Time) bool { return now.Sub(t) < 10*time.Minute }
