package actions

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/ui/model"
)

func editConstraints(ctx context.Context, t *target) (*plan, error) {
	p, s, err := t.editPlan(ctx, "Constraints")
	if err != nil || p.Refused != "" {
		return p, err
	}
	old := constraintsOf(&s.Spec)
	p.Base, p.Warn = fingerprint(old), stackWarning(s.Spec.Labels)
	switch names := nodeNames(acceptingNodes(t.view, old)); {
	case len(old) == 0:
		p.Effects = []string{"It has no constraints now."}
	case len(names) == 0:
		p.Effects = []string{"No available node meets its constraints now."}
	default:
		p.Effects = []string{list(names) + choose(len(names), " meets", " meet") + " its constraints now."}
	}
	if isJob(&s.Spec) {
		p.Effects = append(p.Effects, editEffects(t.view, s.Service)...)
	} else {
		p.Effects = append(p.Effects, "Tasks on nodes that do not meet the new ones stop, and start on nodes that do.")
	}
	hint := "One on each line, such as node.role==worker or node.labels.disk!=hdd. A node must meet all."
	if labels := nodeLabels(t.view); len(labels) > 0 {
		hint += " Nodes have the " + choose(len(labels), "label ", "labels ") + list(labels) + "."
	}
	p.Fields = []field{
		{Name: "constraints", Label: "Constraints", Type: "textarea", Value: strings.Join(old, "\n"), Hint: hint},
	}
	p.risks = func(form url.Values) []string {
		next, err := parseConstraints(form)
		if err != nil || slices.Equal(next, old) || len(acceptingNodes(t.view, next)) > 0 {
			return nil
		}
		return []string{"No available node meets these constraints, so the tasks of " + s.Spec.Name + " would wait."}
	}
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		next, err := parseConstraints(form)
		if err != nil || slices.Equal(next, old) {
			return nil, err
		}
		return t.edit(ctx, s, edits{"TaskTemplate.Placement.Constraints": next})
	}
	return p, nil
}

func constraintsOf(spec *swarm.ServiceSpec) []string {
	if p := spec.TaskTemplate.Placement; p != nil {
		return p.Constraints
	}
	return nil
}

func parseConstraints(form url.Values) ([]string, error) {
	all := []string{}
	for line := range strings.Lines(textOf(form, "constraints")) {
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	_, err := constraint.Parse(all)
	return all, err
}

// acceptingNodes returns the nodes that take new tasks and meet constraints.
func acceptingNodes(view *model.View, constraints []string) []*model.Node {
	set, _ := constraint.Parse(constraints) // after an error no node matches, as in the scheduler
	return slices.DeleteFunc(slices.Clone(view.Nodes), func(n *model.Node) bool {
		return !n.Schedulable() || !set.Match(n.ConstraintTarget())
	})
}

func nodeNames(nodes []*model.Node) []string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	return names
}

// nodeLabels returns the labels of all nodes as NAME=value, sorted and without duplicates.
func nodeLabels(view *model.View) []string {
	all := map[string]bool{}
	for _, n := range view.Nodes {
		for name, value := range n.Labels {
			all[fmt.Sprintf("%s=%s", name, value)] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// activeTasks returns how many tasks of a service run or shall run.
func activeTasks(view *model.View, service string) int {
	return countTasks(view, service, (*model.Task).Active)
}

func countTasks(view *model.View, service string, matches func(*model.Task) bool) (n int) {
	if s := view.Service(service); s != nil {
		for _, t := range s.Tasks {
			if matches(t) {
				n++
			}
		}
	}
	return n
}
