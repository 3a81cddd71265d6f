package hostnet

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestSummarize_keepsOnlyTheMachinesOwnSubnets(t *testing.T) {
	var uses []use
	for subnet, link := range map[string]string{
		"0.0.0.0/0": "eth0", "128.0.0.0/1": "tun0", "127.0.0.1/8": "lo", "10.255.0.3/32": "skep0",
		"172.19.0.0/16": "br-0123456789ab", "10.7.0.0/24": "br-ba9876543210",
		"10.0.0.5/16": "eth0", "10.0.3.0/24": "eth0",
		"192.168.1.9/32": "wg0",
	} {
		uses = append(uses, use{netip.MustParsePrefix(subnet), link})
	}
	for bits, want := range map[int]string{
		coarseBits: "[10.0.0.0/16 10.7.0.0/24 192.168.1.0/24]",
		exactBits:  "[10.0.0.0/16 10.7.0.0/24 192.168.1.9/32]",
	} {
		if got := fmt.Sprint(summarize(uses, bits)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
