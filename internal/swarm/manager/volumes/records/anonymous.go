package records

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// HasName returns a test for the anonymous volume with a name.
func HasName(name string) func(*swarmv1.AnonymousVolume) bool {
	return func(v *swarmv1.AnonymousVolume) bool { return v.GetName() == name }
}

// KeepsAnonymous reports whether a node keeps anonymous volumes beyond their tasks.
func KeepsAnonymous(n *swarmv1.Node) bool {
	return extension.CapabilitiesOf(n.GetDescription()).Skep
}
