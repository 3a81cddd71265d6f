package deploy

import (
	"context"
	"slices"

	"github.com/skep/skep/internal/swarm/model/history"
)

// addReleasedDependencies gives the services in the state the dependencies that 0.5.0 has stored only in the history.
func (d *Deployment) addReleasedDependencies(ctx context.Context) error {
	if d.state.History == nil {
		return nil
	}
	deploys := d.state.History.Deploys
	i := slices.IndexFunc(deploys, func(entry history.Deploy) bool { return entry.Outcome == history.OK })
	if i < 0 {
		return nil
	}
	release, err := d.api.Release(ctx, d.stack.Name, deploys[i].Number)
	if err != nil {
		return err
	}
	for _, s := range d.state.Services {
		release.AddDependencies(s.Spec.Name, s.Spec.Labels)
	}
	return nil
}
