package machine

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// No other port may be dropped, or the rules could lock SSH out.
func TestRules_dropOnlyPacketsOfStrangersForThePortsOfSkep(t *testing.T) {
	peers := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("2001:db8::1")}
	rules := Firewall{Peers: peers, ControlPorts: []uint16{2377, 3000}, DataPort: 4789}.Rules()
	var got []string
	for line := range strings.Lines(rules) {
		if strings.HasPrefix(line, "\t\t") {
			got = append(got, strings.TrimSpace(line))
		}
	}
	want := []string{
		"type filter hook input priority filter; policy accept;",
		"iif lo accept",
		"ip saddr 10.0.0.1 accept",
		"ip6 saddr 2001:db8::1 accept",
		"tcp dport { 2377, 3000 } drop",
		"udp dport { 4789, 4791 } drop",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the rules\n%s", rules)
	}
}

func TestChecksum_changesWhenTheMachineGetsAFirewallOfItsOwn(t *testing.T) {
	if (Firewall{}).Checksum() == (Firewall{Manager: "ufw"}).Checksum() {
		t.Error("the ports would not be opened in ufw")
	}
}
