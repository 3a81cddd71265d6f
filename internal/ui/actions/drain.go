package actions

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/drainstatus"
	"github.com/skep/skep/internal/ui/model"
)

// drainNode shows the managers' answer, and refuses in the same cases as skep drain.
func drainNode(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Drain " + seen.Name, Button: "Drain", State: fingerprint(n.Spec), home: "/nodes/" + n.ID}
	if n.Spec.Availability == swarm.NodeAvailabilityDrain {
		p.Refused = seen.Name + " is drained already."
		return p, nil
	}
	var status drainstatus.Status
	if t.view.ManagedBySkep() {
		status, err = t.api.PlanDrain(ctx, n.ID, false)
	}
	if err != nil && !errors.Is(err, skepclient.ErrNoRoute) {
		p.Refused = "The managers cannot be asked what a drain would do: " + sentenceOf(err)
		return p, nil
	}
	p.Effects = []string{seen.Name + " gets no new tasks until it is activated again."}
	for _, effect := range status.Effects {
		p.Effects = append(p.Effects, effect+".")
	}
	if alone := containersOutside(t.view, seen); alone > 0 {
		p.Effects = append(p.Effects, words.Count(alone, "container")+" outside of services "+choose(alone, "keeps", "keep")+" running.")
	}
	t.drainWithConsent(p, n, status)
	if status.Effects == nil {
		return p, t.listContents(ctx, p, seen)
	}
	return p, nil
}

// drainWithConsent adds the obstacles of a drain to its plan, with checkboxes for the flags --force and --keep-data
// of skep drain. The plan drains the node only if all boxes are ticked.
func (t *target) drainWithConsent(p *plan, n *swarm.Node, status drainstatus.Status) {
	p.Warn = slices.Concat(status.Risks, status.Immovable)
	p.State += fingerprint(p.Warn) // consent does not cover an obstacle that has appeared since
	if len(status.Risks) > 0 {
		p.Fields = append(p.Fields, field{Name: "force", Type: "checkbox", Label: "Accept the risks"})
	}
	if len(status.Immovable) > 0 {
		const label = "Move no data: all replicas with data stop, and wait until the node is active"
		p.Fields = append(p.Fields, field{Name: "keep-data", Type: "checkbox", Label: label})
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		if slices.ContainsFunc(p.Fields, func(f field) bool { return !f.Checked }) {
			return nil, invalid("nothing was changed: mend what the notes name, or tick each box")
		}
		return nil, t.api.Drain(ctx, *n, len(status.Immovable) > 0)
	}
}

// listContents adds the tasks of a node and their local volumes to a plan, for managers that predict nothing.
func (t *target) listContents(ctx context.Context, p *plan, n *model.Node) error {
	if names := activeNames(n); len(names) > 0 {
		p.Warn = append(p.Warn, "These managers do not say what a drain would do with the tasks here: "+list(names)+".")
	}
	services, err := t.api.ServiceList(ctx, client.ServiceListOptions{})
	for _, s := range services.Items {
		if names := volumesOf(&s.Spec); len(names) > 0 && hasTaskOf(n, s.ID) {
			p.Warn = append(p.Warn, s.Spec.Name+" has local volumes on "+n.Name+": "+list(names)+".")
		}
	}
	return err
}
