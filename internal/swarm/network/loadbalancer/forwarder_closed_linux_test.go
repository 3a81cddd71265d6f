package loadbalancer

import (
	"net"
	"net/netip"
	"slices"
	"testing"
)

func TestForgetClosed_keepsOpenConnectionsAndThoseOfOtherTargets(t *testing.T) {
	h := newGateLab(t)
	first := target("172.20.0.2:80")
	second := target("172.20.0.3:80")
	six := target("[fd20::2]:80")
	h.publish(t, PortTargets{Outside: []Target{first, six}})
	open := h.client.mustDial("tcp", published)
	askAndClose(t, h.client.mustDial("tcp", published).(*net.TCPConn))
	askAndClose(t, h.client.mustDial("tcp", "[fd02::1]:8080").(*net.TCPConn))
	first.Leaving = true
	six.Leaving = true
	h.publish(t, PortTargets{Outside: []Target{first, six, second}})
	askAndClose(t, h.client.mustDial("tcp", published).(*net.TCPConn))

	h.node.in(func() {
		if err := ForgetClosed(t.Context(), []netip.AddrPort{first.Addr, six.Addr}); err != nil {
			t.Error(err)
		}
	})
	var left []string
	_, flows := h.node.translatedFlows()
	for _, f := range flows {
		left = append(left, f.TupleReply.IP.SourceAddress.String())
	}
	slices.Sort(left)
	if want := []string{"172.20.0.2", "172.20.0.3"}; !slices.Equal(left, want) {
		t.Errorf("connections to %v are tracked, want %v", left, want)
	}
	if got := mustAsk(t, open); got != "first" {
		t.Errorf("the open connection reaches %s, want first", got)
	}
}
