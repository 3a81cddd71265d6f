//go:build linux

package network

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/network/driver"
	"github.com/skep/skep/internal/swarm/network/networkclient"
	"github.com/skep/skep/internal/swarm/network/wireguard"
)

// spread returns a network with a task on each of the nodes own, sealed and plain, of which only sealed
// and own have keys.
func spread(key, next wgtypes.Key) *networkclient.Network {
	on := func(node string, m *skepv1.Member) *skepv1.Member {
		m.NodeId = node
		return m
	}
	n := networkWith(on("own", member("a", "web", 1, ready)), on("sealed", member("b", "web", 2, ready)), on("plain", member("c", "web", 3, ready)), on("unknown", member("d", "web", 4, ready)))
	n.Hosts = map[string]*skepv1.Host{
		"own":    {Tunnel: []byte{192, 168, 0, 1}, Address: []byte{10, 0, 2, 1}, Key: key[:]},
		"sealed": {Tunnel: []byte{192, 168, 0, 2}, Address: []byte{10, 0, 2, 2}, Key: key[:], OtherKey: next[:]},
		"plain":  {Tunnel: []byte{192, 168, 0, 3}, Address: []byte{10, 0, 2, 3}},
	}
	return n
}

func TestNeighbours_areReachedUnencryptedOnlyIfTheNetworkIs(t *testing.T) {
	key, next := wgtypes.Key{1}, wgtypes.Key{2}
	address := netip.MustParseAddr
	for name, c := range map[string]struct {
		settings *skepv1.NetworkSettings
		want     map[string]netip.Addr // tunnels by the address of a task or node
	}{
		"a network without encryption": {
			&skepv1.NetworkSettings{},
			map[string]netip.Addr{"10.0.0.2": address("192.168.0.2"), "fd00::2": address("192.168.0.2"), "10.0.0.3": address("192.168.0.3"), "fd00::3": address("192.168.0.3")},
		},
		"an encrypted network": {
			&skepv1.NetworkSettings{Options: map[string]string{driver.OptionSealed: ""}},
			map[string]netip.Addr{"10.0.0.2": wireguard.AddressOf(key), "fd00::2": wireguard.AddressOf(key)},
		},
		"the ingress network, in which the nodes are": {
			&skepv1.NetworkSettings{Ingress: true},
			map[string]netip.Addr{"10.0.2.2": address("192.168.0.2"), "10.0.2.3": address("192.168.0.3")},
		},
	} {
		n := spread(key, next)
		n.Settings = c.settings
		got := map[string]netip.Addr{}
		for a, neighbour := range (&DataPlane{node: "own"}).neighbours(n) {
			got[a.String()] = neighbour.Tunnel
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestEncryptionPeers_areTheNodesOfEncryptedNetworks(t *testing.T) {
	key, next := wgtypes.Key{1}, wgtypes.Key{2}
	sealed := spread(key, next)
	sealed.Settings.Options = map[string]string{driver.OptionSealed: ""}
	p := &DataPlane{node: "own"}
	if got := p.encryptionPeers(networkclient.State{"red": spread(key, next)}); len(got) > 0 {
		t.Errorf("without encrypted networks, the peers are %v", got)
	}
	var keys []wgtypes.Key
	for _, peer := range p.encryptionPeers(networkclient.State{"red": spread(key, next), "blue": sealed, "green": sealed}) {
		keys = append(keys, peer.Key)
		if peer.Endpoint.Addr() != netip.MustParseAddr("192.168.0.2") {
			t.Errorf("a peer is at %s", peer.Endpoint)
		}
	}
	if !slices.Equal(keys, []wgtypes.Key{key, next}) { // both during a rotation
		t.Errorf("the peers have the keys %v", keys)
	}
}

func TestCompare_countsWhatDiffersFromTheStore(t *testing.T) {
	view := viewOf(spread(wgtypes.Key{1}, wgtypes.Key{2}))
	if got := view.compare(spread(wgtypes.Key{1}, wgtypes.Key{2})); len(got) > 0 {
		t.Errorf("equal networks differ: %q", got)
	}
	store := spread(wgtypes.Key{3}, wgtypes.Key{2}) // another key on two nodes
	delete(store.Members, "a")
	store.Members["b"].State = present
	store.Members["e"] = member("e", "web", 5, ready)
	store.Services["web"] = virtual("web", 1)
	want := []string{"3 containers differ from the store", "1 services differ from the store", "2 nodes differ from the store"}
	if got := view.compare(store); !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCompare_ignoresOnlyTheStateOfTasks(t *testing.T) {
	network := func(drain string, isClosed bool) *networkclient.Network {
		n := spread(wgtypes.Key{1}, wgtypes.Key{2})
		n.Services["web"] = virtual("web", 1)
		n.Services["web"].Drain = &drain
		n.Members["a"].Closed = isClosed
		return n
	}
	if got := viewOf(network("", false)).compare(network("", true)); len(got) > 0 {
		t.Errorf("with a task that stops, the differences are %q", got)
	}
	if got := viewOf(network("", false)).compare(network("5", false)); len(got) != 1 {
		t.Errorf("with another skep.drain, the differences are %q", got)
	}
}
