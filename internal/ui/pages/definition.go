package pages

import (
	"context"
	"net/url"
	"slices"

	"github.com/skep/skep/internal/ui/definition"
	"github.com/skep/skep/internal/ui/model"
)

// revealParameter asks for the page of a service with its confidential values.
const revealParameter = "values"

// inspected is what the pages of a service and of its tasks show beyond the view.
type inspected struct {
	definition.Offers
	Service     *model.Service
	Description *definition.Description // nil on the page of a task, and if it could not be read
	Shortage    *definition.Shortage    // nil if no task waits for a node
	Version     definition.Version      // of the page's task
	Problem     string                  // why the definition could not be read
	Toggle      string                  // address of the same page with the values shown, or hidden again
}

// inspect completes a page with what views lack: the definitions of services, and the histories of stacks.
func (h *handler) inspect(ctx context.Context, p *page, address *url.URL) {
	h.limitTerminals(ctx, p)
	switch data := p.Data.(type) {
	case service:
		d, versions := h.inspectService(ctx, p, data.Service, data.Tasks.Rows, data.Service.Tasks)
		data.Tasks.rights, data.Tasks.Versions = p.rights, versions
		if d != nil {
			p.Inspected.Description = d.Describe(p.View, address.Query().Has(revealParameter))
			p.Inspected.Toggle = toggled(address)
			// The description has them, with their paths.
			isFile := func(u use) bool { return u.Name == "Secrets" || u.Name == "Configs" }
			data.Uses = slices.DeleteFunc(data.Uses, isFile)
		}
		p.Data = data
	case stackPage:
		data.History = h.historyOf(ctx, p.View, data.Name)
		p.Data = data
	case deploymentPage:
		if data.MayMend {
			data.History = h.historyOf(ctx, p.View, data.Stack)
			p.Data = data
		}
	case *model.Task:
		if data.Service == nil {
			return
		}
		if s := p.View.Service(data.Service.ID); s != nil {
			only := []*model.Task{data}
			_, versions := h.inspectService(ctx, p, s, only, only)
			p.Inspected.Version = versions[data.ID]
		}
	}
}

// inspectService sets p.Inspected and limits p.rights. It returns the definition, or nil, and the versions of the
// tasks that the page shows. The shortage is that of the tasks that the page is about.
func (h *handler) inspectService(
	ctx context.Context, p *page, s *model.Service, shown, about []*model.Task,
) (d *definition.Definition, versions map[string]definition.Version) {
	p.Inspected = &inspected{Service: s, Offers: definition.OffersOf(p.View, s, nil)}
	source := h.options.Definitions
	if source == nil {
		return nil, nil
	}
	d, err := source.Get(ctx, s)
	if err != nil {
		p.Inspected.Problem = err.Error()
		return nil, nil
	}
	p.Inspected.Offers = definition.OffersOf(p.View, s, d)
	if p.ReadOnly {
		p.Inspected.AdminOnly = "" // nothing is offered anyway
	}
	p.ReadOnly = p.ReadOnly || p.Inspected.AdminOnly != ""

	versions = source.Versions(ctx, s, shown)
	var waiting []*model.Task
	for _, t := range about {
		if definition.WaitsForNode(t) && versions[t.ID] != definition.Old { // an old task has other needs
			waiting = append(waiting, t)
		}
	}
	if len(waiting) > 0 {
		p.Inspected.Shortage = source.Shortage(ctx, s, waiting)
	}
	return d, versions
}

// toggled returns an address with revealParameter if it lacks it, and without it otherwise.
func toggled(address *url.URL) string {
	values := address.Query()
	if values.Has(revealParameter) {
		values.Del(revealParameter)
	} else {
		values.Set(revealParameter, "shown")
	}
	return (&url.URL{Path: address.Path, RawQuery: values.Encode(), Fragment: "definition"}).String()
}
