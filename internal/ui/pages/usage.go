package pages

import (
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/usage"
)

// addUsage adds charts to the page of an object that runs containers.
func (h *handler) addUsage(p *page) {
	var subject usage.Subject
	switch data := p.Data.(type) {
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
	if subject.ID != "" && h.options.Usage != nil {
		p.outdated = h.options.Usage.Changed()
		p.Usage = h.options.Usage.Section(subject)
	}
}
