package records

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// ForgetAnonymous takes a removed volume away from its replica, if it is an anonymous one.
func ForgetAnonymous(tx *store.Tx, r *localvolume.Record) error {
	s := tx.Services.ByName(r.Owner)
	if !slices.ContainsFunc(s.GetAnonymousVolumes(), HasName(r.Name)) {
		return nil
	}
	s = store.Copy(s)
	s.AnonymousVolumes = slices.DeleteFunc(slices.Clone(s.GetAnonymousVolumes()), HasName(r.Name))
	return tx.Update(s)
}

// HasName returns a test for the anonymous volume with a name.
func HasName(name string) func(*swarmv1.AnonymousVolume) bool {
	return func(v *swarmv1.AnonymousVolume) bool { return v.GetName() == name }
}

// KeepsAnonymous reports whether a node keeps anonymous volumes beyond their tasks.
func KeepsAnonymous(n *swarmv1.Node) bool {
	return extension.CapabilitiesOf(n.GetDescription()).Skep
}
