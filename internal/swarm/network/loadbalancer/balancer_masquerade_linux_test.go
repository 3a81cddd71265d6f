package loadbalancer

import (
	"net/netip"
	"testing"
)

// A container in two subnets has chosen its address in that of the virtual IP when a backend in the
// other one is drawn. The backend would have no route back.
func TestBalancer_masqueradesConnectionsToAnotherSubnet(t *testing.T) {
	client, here, there := newTestNamespace(t), newTestNamespace(t), newTestNamespace(t)
	connect(client, "eth0", []string{"10.0.0.1/24"}, here, "eth0", []string{"10.0.0.11/24"})
	connect(client, "eth1", []string{"10.0.1.1/24"}, there, "eth0", []string{"10.0.1.11/24"})
	here.serve("tcp", "10.0.0.11:80", "here")
	there.serve("tcp", "10.0.1.11:80", "there")
	b := client.balance()
	for range 2 { // a second call changes nothing
		if err := b.Masquerade(map[netip.Prefix]netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"): netip.MustParsePrefix("10.0.1.0/24")}); err != nil {
			t.Fatal(err)
		}
	}
	for backend, want := range map[string]string{"10.0.0.11": "10.0.0.1", "10.0.1.11": "10.0.1.1"} {
		if err := b.Set(map[netip.Addr]Backends{netip.MustParseAddr(vip): {addrs([]string{backend}), nil}}); err != nil {
			t.Fatal(err)
		}
		if name, from, err := client.askNew("tcp", vip+":80"); err != nil || from != want {
			t.Errorf("%s was reached as %q from %q (%v), want from %s", backend, name, from, err, want)
		}
	}
}
