package convert

import (
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Secret converts a secret to the API's form, always without its data.
func Secret(s *swarmv1.Secret) api.Secret {
	return api.Secret{ID: s.GetId(), Meta: metaOf(s.GetMeta()), Spec: api.SecretSpec{
		Annotations: annotationsOf(s.GetSpec().GetAnnotations()),
		Driver:      driverOf(s.GetSpec().GetDriver()), Templating: driverOf(s.GetSpec().GetTemplating()),
	}}
}

func StoredSecretSpec(s api.SecretSpec) *swarmv1.SecretSpec {
	return &swarmv1.SecretSpec{
		Annotations: annotate(nil, s.Annotations), Data: s.Data, Driver: storedDriver(s.Driver), Templating: storedDriver(s.Templating),
	}
}

func Config(c *swarmv1.Config) api.Config {
	return api.Config{ID: c.GetId(), Meta: metaOf(c.GetMeta()), Spec: api.ConfigSpec{
		Annotations: annotationsOf(c.GetSpec().GetAnnotations()),
		Data:        c.GetSpec().GetData(), Templating: driverOf(c.GetSpec().GetTemplating()),
	}}
}

func StoredConfigSpec(s api.ConfigSpec) *swarmv1.ConfigSpec {
	return &swarmv1.ConfigSpec{Annotations: annotate(nil, s.Annotations), Data: s.Data, Templating: storedDriver(s.Templating)}
}
