package contents

import (
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// savedService returns the service of a snapshot that a dependency names, or nil.
func savedService(m *catalog.Manifest, d skeplabel.Dependency) *swarmv1.Service {
	services := m.Objects.GetServices()
	name, _ := d.Find(m.Stack, func(name string) bool { return named(services, name) != nil })
	return named(services, name)
}

// keepAwaiting lets the tasks of a saved service wait only for the services that keeps accepts. It gets nil for one
// that the snapshot lacks. The other services of the snapshot stay dependencies.
func keepAwaiting(m *catalog.Manifest, s *swarmv1.Service, keeps func(*swarmv1.Service) bool) {
	var kept []string
	for _, d := range skeplabel.DependenciesOf(s.GetSpec().GetAnnotations()) {
		switch other := savedService(m, d); {
		case !d.Awaited:
		case keeps(other):
			kept = append(kept, d.Name)
		case other != nil:
			skeplabel.AddDependency(labelsOf(s), strings.TrimPrefix(nameOf(other), m.Stack+"_"))
		}
	}
	setAfter(s, kept)
}

func setAfter(s *swarmv1.Service, names []string) {
	if len(names) == 0 {
		delete(labelsOf(s), skeplabel.After)
	} else if !slices.Equal(names, skeplabel.AfterOf(s.GetSpec().GetAnnotations())) {
		labelsOf(s)[skeplabel.After] = strings.Join(names, ",")
	}
}
