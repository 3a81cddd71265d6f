package validate

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Extension validates a new extension.
func Extension(a *swarmv1.Annotations) error { return nonEmptyName(a) }

// Resource validates a new resource. It does not check whether the extension for its kind exists.
func Resource(a *swarmv1.Annotations, kind string) error {
	if err := nonEmptyName(a); err != nil {
		return err
	}
	if kind == "" {
		return invalid("kind must be provided")
	}
	return nil
}

// ResourceUpdate validates new annotations that replace old.
func ResourceUpdate(old, a *swarmv1.Annotations) error {
	if a != nil && a.GetName() != old.GetName() {
		return invalid("the name of a resource cannot be changed")
	}
	return nil
}
