package install

import (
	"fmt"
	"net/netip"
	"testing"
)

// chosenAddresses returns the addresses of n1 and n2 in the swarm, and the peers of their firewall.
func chosenAddresses(s *site, network netip.Prefix) (string, error) {
	survey, err := Examine(s.t.Context(), s.hosts("n1 n2"), network)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s %s %s", survey.Addresses[survey.Hosts[0]], survey.Addresses[survey.Hosts[1]], survey.firewall().Peers), nil
}

func TestExamine_prefersAPrivateNetworkThatConnectsAllMachines(t *testing.T) {
	const public = "192.0.2.1 192.0.2.2 [10.0.0.1 10.0.0.2 192.0.2.1 192.0.2.2]"
	for _, c := range []struct {
		name, want string
		network    netip.Prefix
		prepare    func(n1, n2 *fakeMachine)
	}{
		{name: "one private network", want: "10.0.0.1 10.0.0.2 [10.0.0.1 10.0.0.2]"},
		{name: "the user's choice", network: netip.MustParsePrefix("192.0.2.0/24"), want: public},
		{name: "the same subnet in two places", want: public, prepare: func(_, n2 *fakeMachine) {
			n2.networks[netip.MustParseAddr("10.0.0.2")] = "elsewhere"
		}},
		{name: "a VPN", want: "100.64.0.1 100.64.0.2 [10.0.0.1 10.0.0.2 100.64.0.1 100.64.0.2]", prepare: func(n1, n2 *fakeMachine) {
			n2.networks[netip.MustParseAddr("10.0.0.2")] = "elsewhere"
			n1.addAddress("100.64.0.1", "vpn")
			n2.addAddress("100.64.0.2", "vpn")
		}},
		{name: "one address behind each machine's NAT", want: "10.0.0.1 10.0.0.2 [10.0.0.1 10.0.0.2 10.0.2.15]", prepare: func(n1, n2 *fakeMachine) {
			for _, m := range []*fakeMachine{n1, n2} {
				others := m.facts.Addresses
				m.facts.Addresses = nil
				m.addAddress("10.0.2.15", "behind "+m.facts.Hostname)
				m.facts.Addresses = append(m.facts.Addresses, others...)
			}
		}},
	} {
		s := newSite(t, 2)
		if c.prepare != nil {
			c.prepare(s.machine("n1"), s.machine("n2"))
		}
		got, err := chosenAddresses(s, c.network)
		if got != c.want || err != nil {
			t.Errorf("%s: got %s and the error %v, want %s", c.name, got, err, c.want)
		}
	}
}

func TestExamine_refusesMachinesThatDoNotReachEachOther(t *testing.T) {
	s := newSite(t, 2)
	n2 := s.machine("n2")
	for address := range n2.networks {
		n2.networks[address] = "elsewhere"
	}
	_, err := chosenAddresses(s, netip.Prefix{})
	wantError(t, err, "no network connects all machines", "n2 does not reach n1 at 10.0.0.1", "n2 does not reach n1 at 192.0.2.1")
	_, err = chosenAddresses(s, netip.MustParsePrefix("172.16.0.0/12"))
	wantError(t, err, "root@n1: it has no address in 172.16.0.0/12")
}
