package validate

import (
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Volume validates a new cluster volume.
func Volume(spec *swarmv1.VolumeSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if err := nonEmptyName(spec.GetAnnotations()); err != nil {
		return err
	}
	if spec.GetDriver().GetName() == "" {
		return invalid("driver must be provided")
	}
	if spec.GetAccessMode() == nil {
		return invalid("access mode must be provided")
	}
	if spec.GetAccessMode().GetAccessType() == nil {
		return invalid("access mode must be either of a block or of a mount volume")
	}
	return nil
}

// VolumeUpdate validates a spec that replaces old.
func VolumeUpdate(old, spec *swarmv1.VolumeSpec) error {
	if spec == nil {
		return invalid("a spec must be provided")
	}
	if old.GetAnnotations().GetName() != spec.GetAnnotations().GetName() || !proto.Equal(immutableFields(old), immutableFields(spec)) {
		return invalid("only updates to Labels and Availability are allowed")
	}
	return nil
}

// immutableFields returns the part of the spec that can never change.
func immutableFields(spec *swarmv1.VolumeSpec) *swarmv1.VolumeSpec {
	return &swarmv1.VolumeSpec{
		Group:                     spec.GetGroup(),
		Driver:                    spec.GetDriver(),
		AccessMode:                spec.GetAccessMode(),
		Secrets:                   spec.GetSecrets(),
		AccessibilityRequirements: spec.GetAccessibilityRequirements(),
		CapacityRange:             spec.GetCapacityRange(),
	}
}
