package control

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// IngressNetwork returns the network that routes published ports. Every new swarm has it;
// administrators may remove it permanently.
func IngressNetwork() *swarmv1.Network {
	return &swarmv1.Network{
		Id: randomid.New(),
		Spec: &swarmv1.NetworkSpec{
			Annotations:  &swarmv1.Annotations{Name: "ingress"},
			DriverConfig: &swarmv1.Driver{},
			Ipam:         &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{}},
			Ingress:      true,
		},
	}
}

// EnsurePredefined stores the missing ones of the networks that exist on every node, such as host,
// so that services can refer to them. Each new leader calls it.
func EnsurePredefined(ctx context.Context, s *store.Store) error {
	missing := func(view *store.View) []string {
		var names []string
		for _, name := range []string{"bridge", "host"} {
			if view.Networks.ByName(name) == nil {
				names = append(names, name)
			}
		}
		return names
	}
	if len(missing(s.View())) == 0 {
		return nil
	}
	return s.Update(ctx, func(tx *store.Tx) error {
		for _, name := range missing(tx.View) {
			err := tx.Create(&swarmv1.Network{
				Id: randomid.New(),
				Spec: &swarmv1.NetworkSpec{
					Annotations:  &swarmv1.Annotations{Name: name, Labels: map[string]string{validate.PredefinedLabel: "true"}},
					DriverConfig: &swarmv1.Driver{Name: name},
				},
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
