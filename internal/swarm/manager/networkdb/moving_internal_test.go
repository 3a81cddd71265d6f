package networkdb

import (
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// Containers on skep's nodes must not keep a virtual IP that goes away with the engines.
func TestBalancedOf_hasOnlyTheVirtualIPOfSkepsPart(t *testing.T) {
	s := &swarmv1.Service{Spec: &swarmv1.ServiceSpec{}, Endpoint: &swarmv1.Endpoint{VirtualIps: []*swarmv1.Endpoint_VirtualIP{
		{NetworkId: "a", Addr: "10.0.0.2/24"}, {NetworkId: "a", Addr: "10.0.7.2/24"}, {NetworkId: "b", Addr: "10.0.7.3/24"},
	}}}
	for subnet, want := range map[string][][]byte{"": {{10, 0, 0, 2}, {10, 0, 7, 2}}, "10.0.7.0/24": {{10, 0, 7, 2}}} {
		n := &network{id: "a", object: &swarmv1.Network{DriverState: &swarmv1.Driver{Options: map[string]string{extension.OptionSubnet: subnet}}}}
		if got := balancedOf(s, n, nil).GetAddresses(); !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("with the subnet %q: got %v, want %v", subnet, got, want)
		}
	}
}
