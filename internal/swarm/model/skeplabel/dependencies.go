package skeplabel

import (
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// DependsOnLabel lists the services of the same stack that a service depends on, without the stack's prefix and with
// commas between them. It orders what commands do, and makes no task wait: only After does that.
const DependsOnLabel = "skep-deploy.depends-on"

// Dependency is a service that another one needs. It starts first, and stops last.
type Dependency struct {
	// Name is the name in the label. [Dependency.Find] resolves it.
	Name string
	// Awaited is set if the tasks of the other service wait for it, also those that replace a task.
	Awaited bool
}

// DependenciesOf returns the direct dependencies of a service, the awaited ones first. They may name services that do
// not exist, and may form cycles.
func DependenciesOf(service *swarmv1.Annotations) (all []Dependency) {
	prefix := service.GetLabels()[swarmv1.LabelStack] + "_"
	for _, name := range AfterOf(service) {
		all = append(all, Dependency{Name: name, Awaited: true})
	}
	const maxBytes = 16 << 10
	text := service.GetLabels()[DependsOnLabel]
	if len(text) > maxBytes {
		return all
	}
	for name := range strings.SplitSeq(text, ",") {
		name = strings.TrimSpace(name)
		isListed := func(d Dependency) bool { return d.Name == name || d.Name == prefix+name }
		if name != "" && !slices.ContainsFunc(all, isListed) {
			all = append(all, Dependency{Name: name})
		}
	}
	return all
}

// Find returns the full name of the dependency of a service in stack, and whether such a service exists. A service of
// the stack comes first. Only an awaited dependency can be outside of it.
func (d Dependency) Find(stack string, exists func(name string) bool) (name string, found bool) {
	own := stack + "_" + d.Name
	if stack != "" && exists(own) {
		return own, true
	}
	if !d.Awaited {
		return own, false
	}
	return d.Name, exists(d.Name)
}

// AddDependency adds a service of the same stack to DependsOnLabel. name lacks the stack's prefix.
func AddDependency(labels map[string]string, name string) {
	names := strings.FieldsFunc(labels[DependsOnLabel], func(r rune) bool { return r == ',' })
	names = append(names, name)
	slices.Sort(names)
	labels[DependsOnLabel] = strings.Join(slices.Compact(names), ",")
}
