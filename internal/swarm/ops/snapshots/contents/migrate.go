package contents

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// addDeployedDependencies gives the services of a snapshot the dependencies of the deployed stack, unless they have their
// own. Snapshots up to 0.5.0 have only the awaited ones.
func addDeployedDependencies(v *store.View, m *catalog.Manifest) {
	hasLabel := func(s *swarmv1.Service) bool { return labelsOf(s)[skeplabel.DependsOnLabel] != "" }
	if slices.ContainsFunc(m.Objects.GetServices(), hasLabel) {
		return
	}
	for _, s := range m.Objects.GetServices() {
		if deployed := v.Services.ByName(nameOf(s)); hasLabel(deployed) && stackOf(deployed) == m.Stack {
			labelsOf(s)[skeplabel.DependsOnLabel] = labelsOf(deployed)[skeplabel.DependsOnLabel]
		}
	}
	addReleasedDependencies(v, m)
}

// addReleasedDependencies gives the services of a snapshot the dependencies that 0.5.0 has stored only in the history.
func addReleasedDependencies(v *store.View, m *catalog.Manifest) {
	deploys := history.OfStack(v.Resources.ByKind(history.Kind), m.Stack)
	for _, s := range m.Objects.GetServices() {
		deploys.AddDependencies(nameOf(s), labelsOf(s))
	}
}
