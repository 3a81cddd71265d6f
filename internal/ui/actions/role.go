package actions

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// checkRole returns an error if an admin has given a service something that the user's role lacks, such as a bind
// mount. Managers then refuse each change. It assumes that the objects which the spec refers to are allowed.
func checkRole(user *access.User, s *swarm.Service) error {
	if user.IsAdmin() || !user.Sees(s.Spec.Labels) {
		return nil
	}
	const granted = "granted"
	u := *user
	u.Networks = append(slices.Clone(u.Networks), granted)
	facts := access.Facts{
		Networks: map[string]*swarmv1.NetworkSpec{},
		Secrets:  map[string]map[string]string{}, Configs: map[string]map[string]string{},
	}
	for _, n := range s.Spec.TaskTemplate.Networks {
		facts.Networks[n.Target] = &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: granted}}
	}
	for _, r := range containerOf(&s.Spec).Secrets {
		facts.Secrets[r.SecretID] = s.Spec.Labels
	}
	for _, r := range containerOf(&s.Spec).Configs {
		facts.Configs[r.ConfigID] = s.Spec.Labels
	}
	if err := access.CheckService(&u, storedService(s.ID, s.Spec).GetSpec(), facts); err != nil {
		return fmt.Errorf("only an admin can change %s: %w", s.Spec.Name, err)
	}
	return nil
}
