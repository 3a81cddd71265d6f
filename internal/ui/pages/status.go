package pages

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/ondemand"
)

// statusWait is how long a new page waits for the status. The managers answer within a second.
const statusWait = 1500 * time.Millisecond

// status is the answer of skep status. Pages have a nil status if the server lacks that route.
type status struct {
	ondemand.Answer[*swarmstatus.Status]
}

// needsStatus reports whether the pages of a section show the status.
func (h *handler) needsStatus(v *model.View, section string) bool {
	return h.options.Status != nil && v.Skep && slices.Contains([]string{"", "stacks", "nodes", "snapshots", "events"}, section)
}

// awaitStatus waits briefly for a current status, so that a page does not change right after it has loaded.
func (h *handler) awaitStatus(ctx context.Context, address *url.URL) {
	section, _, _ := strings.Cut(strings.Trim(address.Path, "/"), "/")
	if !h.needsStatus(h.feed.View(), section) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	h.options.Status.Await(ctx)
}

// addStatus sets the status of a page that shows it.
func (h *handler) addStatus(p *page) {
	if !h.needsStatus(p.View, p.Section) {
		return
	}
	p.polled = h.options.Status.Changed()
	answer := h.options.Status.Get()
	if !answer.IsUnsupported {
		p.Status = &status{answer}
	}
}

// Current returns nil unless the last request has succeeded, and is recent. s may be nil.
func (s *status) Current() *swarmstatus.Status {
	if s == nil {
		return nil
	}
	return s.Value
}

// find returns a stack, or a service outside of stacks. It returns nil if the status is not current, or lacks it.
func (s *status) find(name string, isService bool) *swarmstatus.Stack {
	if s.Current() == nil {
		return nil
	}
	for i, stack := range s.Value.Stacks {
		if stack.Name == name && stack.IsService == isService {
			return &s.Value.Stacks[i]
		}
	}
	return nil
}

// outageOf returns nil unless a stack, or a service outside of stacks, is known to be down because its data is away.
func (s *status) outageOf(name string, isService bool) *doctorreport.Outage {
	if s.Current() == nil {
		return nil
	}
	for i, o := range s.Value.Outages {
		if o.Name == name && o.IsService == isService {
			return &s.Value.Outages[i]
		}
	}
	return nil
}

// risk is a stack that would not survive the loss of a machine, or that lacks a good snapshot.
type risk struct {
	*swarmstatus.Stack
	// LacksProtection and LacksSnapshot select the marks that are shown.
	LacksProtection, LacksSnapshot bool
	// Loss is the first one that the stack would not survive. It may be nil.
	Loss *swarmstatus.Loss
}

// Address returns the page of the stack or the service.
func (r risk) Address() string { return addressOf(r.Name, r.IsService) }

// risks returns the stacks that are not protected. It leaves out those with an outage.
func (s *status) risks() (all []risk) {
	if s.Current() == nil {
		return nil
	}
	for i, stack := range s.Value.Stacks {
		r := risk{Stack: &s.Value.Stacks[i], LacksProtection: needsAttention(stack.Protection), LacksSnapshot: needsAttention(stack.Saved)}
		first := slices.IndexFunc(stack.Losses, func(l swarmstatus.Loss) bool { return needsAttention(l.Answer) })
		if first >= 0 {
			r.Loss = &stack.Losses[first]
		}
		isDown := s.outageOf(stack.Name, stack.IsService) != nil
		if !isDown && (r.LacksProtection || r.LacksSnapshot) {
			all = append(all, r)
		}
	}
	return all
}

// manyLosses is the most machines that the page of a stack lists.
const manyLosses = 25

// Losses returns what becomes of the stack without each machine. Of many, it returns the worst.
func (p stackPage) Losses() []swarmstatus.Loss {
	if p.Status == nil {
		return nil
	}
	all := p.Status.Losses
	if len(all) <= manyLosses {
		return all
	}
	var bad, good []swarmstatus.Loss
	for _, l := range all {
		if needsAttention(l.Answer) {
			bad = append(bad, l)
		} else {
			good = append(good, l)
		}
	}
	return slices.Concat(bad, good)[:manyLosses]
}

func needsAttention(m swarmstatus.Mark) bool {
	return m.Level == swarmstatus.Bad || m.Level == swarmstatus.Warning
}

// levelClass returns the CSS class of a level, or "" if it is neither good nor bad.
func levelClass(level swarmstatus.Level) string {
	switch level {
	case swarmstatus.Good:
		return "ok"
	case swarmstatus.Warning:
		return "wait"
	case swarmstatus.Bad:
		return "bad"
	}
	return ""
}
