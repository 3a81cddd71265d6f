package actions

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/ui/model"
)

func editNodeLabels(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	services, err := t.api.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(services.Items, func(a, b swarm.Service) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
	var old []pair
	for _, name := range slices.Sorted(maps.Keys(n.Spec.Labels)) {
		old = append(old, pair{name: name, value: n.Spec.Labels[name]})
	}
	text := formatPairs(old)
	p := &plan{
		Title: "Labels of " + seen.Name, Button: "Save", State: fingerprint(n.Spec), Base: fingerprint(text),
		Effects: labelEffects(t.view, withLabels(seen, n.Spec.Labels), services.Items), home: "/nodes/" + n.ID,
		Fields: []field{{
			Name: "labels", Label: "Labels", Type: "textarea", Value: text,
			Hint: "One NAME=value on each line. The label disk=ssd meets the constraint node.labels.disk==ssd.",
		}},
	}
	p.risks = func(form url.Values) []string {
		next, err := parseLabels(form)
		if err != nil {
			return nil
		}
		return evictions(withLabels(seen, n.Spec.Labels), withLabels(seen, next), services.Items)
	}
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		spec := n.Spec
		var err error
		if spec.Labels, err = parseLabels(form); err != nil || maps.Equal(spec.Labels, n.Spec.Labels) {
			return nil, err
		}
		_, err = t.api.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: spec})
		return nil, err
	}
	return p, nil
}

func parseLabels(form url.Values) (map[string]string, error) {
	pairs, err := parsePairs(textOf(form, "labels"), nil)
	labels := map[string]string{}
	for _, p := range pairs {
		if strings.HasPrefix(p.value, "=") {
			return nil, invalid("%s=%s is a constraint; the label that meets it is %s%[2]s",
				p.name, p.value, strings.TrimPrefix(p.name, nodeLabelPrefix))
		}
		labels[p.name] = p.value
	}
	return labels, err
}

const nodeLabelPrefix = "node.labels."

func withLabels(n *model.Node, labels map[string]string) *model.Node {
	changed := *n
	changed.Labels = labels
	return &changed
}

// unmet returns the constraints of a service that a node does not meet.
func unmet(n *model.Node, spec *swarm.ServiceSpec) []string {
	node := n.ConstraintTarget()
	return slices.DeleteFunc(slices.Clone(constraintsOf(spec)), func(c string) bool {
		set, _ := constraint.Parse([]string{c}) // after an error no node matches
		return set.Match(node)
	})
}

// onLabels returns the constraints that are about the labels of nodes.
func onLabels(constraints []string) []string {
	return slices.DeleteFunc(slices.Clone(constraints), func(c string) bool {
		return !strings.HasPrefix(strings.ToLower(strings.TrimSpace(c)), nodeLabelPrefix)
	})
}

// labelEffects says which services depend on the labels of a node.
func labelEffects(view *model.View, n *model.Node, services []swarm.Service) []string {
	var waiting, running []string
	hasNoNode := func(t *model.Task) bool { return t.Active() && t.Node == nil }
	for i := range services {
		s := &services[i]
		needs := onLabels(constraintsOf(&s.Spec))
		if len(needs) == 0 {
			continue
		}
		if hasTaskOf(n, s.ID) {
			running = append(running, s.Spec.Name+" ("+strings.Join(needs, ", ")+")")
			continue
		}
		lacks := unmet(n, &s.Spec)
		waits := countTasks(view, s.ID, hasNoNode) > 0 || s.Spec.Mode.Global != nil
		if waits && len(lacks) > 0 && len(onLabels(lacks)) == len(lacks) {
			waiting = append(waiting, s.Spec.Name+" ("+strings.Join(lacks, ", ")+")")
		}
	}
	var effects []string
	if len(waiting) > 0 {
		effects = append(effects, "With other labels, "+n.Name+" would meet the constraints of "+list(waiting)+".")
	}
	if len(running) > 0 {
		return append(effects, "Tasks stop here if their constraints are no longer met: "+list(running)+".")
	}
	return append(effects, "The tasks that run on "+n.Name+" do not depend on its labels.")
}

// evictions says which tasks stop when a node gets other labels.
func evictions(now, next *model.Node, services []swarm.Service) (risks []string) {
	var names []string
	for i := range services {
		s := &services[i]
		if lacks := unmet(next, &s.Spec); len(lacks) > len(unmet(now, &s.Spec)) && hasTaskOf(now, s.ID) {
			names = append(names, s.Spec.Name+" ("+strings.Join(lacks, ", ")+")")
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"With these labels, the tasks of " + list(names) + " stop on " + now.Name + "."}
}
