package extension_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestCarrierOf_engineNetworksHaveNoOption(t *testing.T) {
	overlay := func(options map[string]string) *swarmv1.Driver {
		return &swarmv1.Driver{Name: "overlay", Options: options}
	}
	ids := map[string]string{swarmv1.OptionVNIs: "4097"}
	for name, c := range map[string]struct {
		spec  *swarmv1.NetworkSpec
		state *swarmv1.Driver
		want  string
	}{
		"made by Docker's managers":        {&swarmv1.NetworkSpec{DriverConfig: &swarmv1.Driver{Name: "overlay"}}, overlay(ids), extension.CarrierEngines},
		"ingress of Docker's managers":     {&swarmv1.NetworkSpec{Ingress: true}, overlay(ids), extension.CarrierEngines},
		"made by skep for its nodes":       {&swarmv1.NetworkSpec{}, overlay(map[string]string{extension.OptionCarrier: extension.CarrierSkep}), extension.CarrierSkep},
		"made by skep for stock engines":   {&swarmv1.NetworkSpec{}, overlay(map[string]string{extension.OptionCarrier: extension.CarrierEngines}), extension.CarrierEngines},
		"not allocated yet":                {&swarmv1.NetworkSpec{}, nil, extension.CarrierSkep},
		"a network that is on each engine": {&swarmv1.NetworkSpec{DriverConfig: &swarmv1.Driver{Name: "bridge"}}, &swarmv1.Driver{Name: "bridge"}, ""},
	} {
		if got := extension.CarrierOf(&swarmv1.Network{Spec: c.spec, DriverState: c.state}); got != c.want {
			t.Errorf("%s: got the carrier %q, want %q", name, got, c.want)
		}
	}
}
