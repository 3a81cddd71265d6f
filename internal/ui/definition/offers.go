package definition

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

// Offers are the actions that can succeed on a service, of those that depend on its definition.
type Offers struct {
	Scale, RollBack, Run bool
	// AdminOnly is why a deployer can neither change the service nor enter its tasks; "" if it can.
	AdminOnly string
}

// OffersOf returns the actions on a service. d is nil if its definition could not be read.
func OffersOf(v *model.View, s *model.Service, d *Definition) Offers {
	o := Offers{Scale: s.Mode == "replicated", Run: s.Mode == "replicated-job" || s.Mode == "global-job"}
	if d == nil {
		return o
	}
	if v.ManagedBySkep() && skeplabel.AutoscaleOf(d.spec) != nil {
		o.Scale = false
	}
	if err := CheckRole(v, d.spec, d.spec); err != nil && v.Allows(access.Deployer) {
		return Offers{AdminOnly: err.Error()}
	}
	o.RollBack = d.previous != nil && CheckRole(v, d.spec, d.previous) == nil && MissingContent(v, d.previous) == ""
	return o
}

// CheckRole returns the error with which managers refuse a spec for the user's role. A deployer sees only the
// secrets and configs that it may use. Only the managers know of the volumes and services of other stacks.
// stored is the current spec of the service.
func CheckRole(v *model.View, stored, spec *swarmv1.ServiceSpec) error {
	if v.User.IsAdmin() {
		return nil
	}
	own := map[string]string{swarmv1.LabelStack: spec.GetAnnotations().GetLabels()[swarmv1.LabelStack]}
	facts := access.Facts{
		Stored:   stored,
		Networks: map[string]*swarmv1.NetworkSpec{},
		Secrets:  map[string]map[string]string{}, Configs: map[string]map[string]string{},
	}
	for _, n := range v.Networks {
		facts.Networks[n.ID] = &swarmv1.NetworkSpec{
			Annotations:  &swarmv1.Annotations{Name: n.Name, Labels: map[string]string{swarmv1.LabelStack: n.Stack}},
			DriverConfig: &swarmv1.Driver{Name: n.Driver}, Ingress: n.Ingress,
		}
	}
	for _, r := range spec.GetTask().GetContainer().GetSecrets() {
		if isListed(v.Secrets, r.GetSecretId(), r.GetSecretName()) {
			facts.Secrets[r.GetSecretId()] = own
		}
	}
	for _, r := range spec.GetTask().GetContainer().GetConfigs() {
		if isListed(v.Configs, r.GetConfigId(), r.GetConfigName()) {
			facts.Configs[r.GetConfigId()] = own
		}
	}
	return access.CheckService(v.User, spec, facts)
}

// MissingContent returns a secret or config of a spec that has been removed, such as "secret key", or "".
func MissingContent(v *model.View, spec *swarmv1.ServiceSpec) string {
	for _, r := range spec.GetTask().GetContainer().GetSecrets() {
		if !isListed(v.Secrets, r.GetSecretId(), r.GetSecretName()) {
			return "secret " + r.GetSecretName()
		}
	}
	for _, r := range spec.GetTask().GetContainer().GetConfigs() {
		if !isListed(v.Configs, r.GetConfigId(), r.GetConfigName()) {
			return "config " + r.GetConfigName()
		}
	}
	return ""
}

// isListed reports whether a secret or config is in a list, or is a former content of one that is.
func isListed(all []*model.Secret, id, name string) bool {
	return slices.ContainsFunc(all, func(s *model.Secret) bool {
		return s.ID == id || extension.IsFormerName(name, s.Name)
	})
}
