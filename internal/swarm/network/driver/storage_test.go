package driver

import (
	"net/netip"
	"reflect"
	"testing"
)

func TestLoad_readsVersion1(t *testing.T) {
	d := &Driver{cfg: Config{Dir: "testdata/v1", RunDir: "testdata/v1"}, networks: map[string]*Network{}, endpoints: map[string]*Endpoint{}}
	must(t, d.load())
	const engineID, endpointID = "12ef7a8dbcdd53f1fd3f5fb49e59ca0a42ffe943e550056967293c052f61ff0f", "2440f19c8c5a56c2a4eb5ec1701fb750413c32c74afca59424ab56ac9645faef"
	sealed := &Network{
		ID: "u8wt9wjcyafjg7o4wy3v4oe41", Engine: engineID, VNI: 4098, Sealed: true,
		Subnets: []Subnet{{Prefix: netip.MustParsePrefix("10.21.0.0/24"), Gateway: netip.MustParseAddr("10.21.0.1")}},
	}
	if got := d.networks[engineID]; len(d.networks) != 2 || !reflect.DeepEqual(got, sealed) {
		t.Errorf("%d networks, one of them is %+v", len(d.networks), got)
	}
	endpoint := &Endpoint{
		ID: endpointID, Network: sealed.ID, Addresses: []netip.Addr{netip.MustParseAddr("10.21.0.3")}, Sandbox: "/run/docker/netns/102dce11de6a",
	}
	if got := d.endpoints[endpointID]; len(d.endpoints) != 3 || !reflect.DeepEqual(got, endpoint) {
		t.Errorf("%d endpoints, one of them is %+v", len(d.endpoints), got)
	}
}
