package actions

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/ui/definition"
	"github.com/skep/skep/internal/ui/model"
)

// checkRole returns an error if an admin has given a service something that the user's role lacks, such as a bind
// mount. Managers then refuse each change.
func checkRole(view *model.View, s *swarm.Service) error {
	if !view.User.Sees(s.Spec.Labels) {
		return nil // managers answer that it does not exist
	}
	spec := storedService(s.ID, s.Spec).GetSpec()
	if err := definition.CheckRole(view, spec, spec); err != nil {
		return fmt.Errorf("only an admin can change %s: %w", s.Spec.Name, err)
	}
	return nil
}
