package takeover

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// checkRoles returns an error if a service has a constraint on the role of nodes while engines are still managers.
// Their demotion would stop its tasks, or start them on machines that it excludes.
func (t *Takeover) checkRoles(ctx context.Context, v *view) error {
	if t.Back || len(v.engineManagers()) == 0 {
		return nil
	}
	services, err := v.services(ctx)
	if err != nil {
		return err
	}
	isAboutRole := func(constraint string) bool {
		return strings.HasPrefix(strings.ToLower(strings.TrimSpace(constraint)), "node.role")
	}
	var found []string
	for i := range services {
		spec := &services[i].Spec
		if p := spec.TaskTemplate.Placement; p != nil && slices.ContainsFunc(p.Constraints, isAboutRole) {
			found = append(found, spec.Name)
		}
	}
	if found == nil {
		return nil
	}
	return errdefs.ErrInvalidArgument.WithMessage("all engines become workers, and these services have a constraint on " +
		"node.role: " + strings.Join(found, ", ") + "; until the tasks have moved, replace it by one on a label of the " +
		"nodes, as with docker node update --label-add role=manager NODE, and docker service update --constraint-rm " +
		"node.role==manager --constraint-add node.labels.role==manager SERVICE")
}
