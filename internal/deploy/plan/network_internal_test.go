package plan

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/skep/skep/internal/deploy/stack"
)

func TestDifferingKey_acceptsAnySubnetOfTheSizeThatTheFileAsksFor(t *testing.T) {
	withSubnet := func(subnet string) network.IPAM {
		return network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix(subnet)}}}
	}
	has := network.Summary{Network: network.Network{IPAM: withSubnet("10.0.4.0/22")}}
	for subnet, want := range map[string]string{"0.0.0.0/22": "", "0.0.0.0/24": "ipam", "10.0.8.0/22": "ipam"} {
		var wanted stack.Network
		wanted.IPAM = new(withSubnet(subnet))
		if got := differingKey(wanted, has); got != want {
			t.Errorf("%s: got %q, want %q", subnet, got, want)
		}
	}
}
