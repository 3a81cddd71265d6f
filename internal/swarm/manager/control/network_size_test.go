package control_test

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestCreateNetwork_refusesASizeThatItCannotGive(t *testing.T) {
	type configs = []*swarmv1.IPAMConfig
	s := newSwarm(t)
	for i, c := range []struct {
		configs configs
		refusal string
	}{
		{configs{{Subnet: "10.5.0.0/24"}}, ""},
		{configs{{Subnet: "0.0.0.0/22"}}, ""},
		{configs{{Subnet: "0.0.0.0/22"}, {Subnet: "::/64"}}, ""},
		{configs{{Subnet: "0.0.0.0/8"}}, "no free subnet of the size /8"},
		{configs{{Subnet: "0.0.0.0/31"}}, "from 1 to 29"},
		{configs{{Subnet: "::/8"}}, "from 48 to 125"},
		{configs{{Subnet: "0.0.0.0/22", Gateway: "0.0.0.1"}}, "leave out the gateway"},
		{configs{{Subnet: "0.0.0.0/22"}, {Subnet: "10.0.0.0/24"}}, "the only subnet"},
	} {
		spec := &swarmv1.NetworkSpec{Annotations: called(fmt.Sprint("n", i)), Ipam: &swarmv1.IPAMOptions{Configs: c.configs}}
		_, err := s.CreateNetwork(t.Context(), &swarmv1.CreateNetworkRequest{Spec: spec})
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%v: got %v, want %q", c.configs, err, c.refusal)
		}
	}
}
