package pages

import (
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/usage"
)

// addUsage adds charts to the page of an object that runs containers, and figures to the overview and the stacks.
func (h *handler) addUsage(p *page) {
	if h.options.Usage == nil {
		return
	}
	var subject usage.Subject
	switch data := p.Data.(type) {
	case overview, stackList:
		p.measured, p.Use = h.options.Usage.Changed(), h.options.Usage.Current()
	case service:
		subject = usage.Subject{Kind: usage.Service, ID: data.ID}
	case stackPage:
		subject = usage.Subject{Kind: usage.Stack, ID: data.Name}
	case node:
		subject = usage.Subject{Kind: usage.Node, ID: data.ID}
	case *model.Task:
		subject = usage.Subject{Kind: usage.Container, ID: data.Container}
	case *model.Container:
		subject = usage.Subject{Kind: usage.Container, ID: data.ID}
	}
	if subject.ID != "" {
		p.measured, p.Usage = h.options.Usage.Changed(), h.options.Usage.Section(subject)
	}
}
