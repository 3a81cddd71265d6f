package validate_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
)

// rule is a request and the expected result of its validation.
type rule struct {
	name string
	err  error
	want string // the expected error message; empty if the request is valid
	code codes.Code
}

func check(t *testing.T, rules []rule) {
	t.Helper()
	for _, r := range rules {
		t.Run(r.name, func(t *testing.T) {
			wantCode := r.code
			if r.want != "" && wantCode == codes.OK {
				wantCode = codes.InvalidArgument
			}
			if got := status.Convert(r.err); got.Message() != r.want || got.Code() != wantCode {
				t.Errorf("got %s %q, want %s %q", got.Code(), got.Message(), wantCode, r.want)
			}
		})
	}
}

func called(name string) *swarmv1.Annotations { return &swarmv1.Annotations{Name: name} }

func TestDNSName(t *testing.T) {
	const noComponent = "name must be valid as a DNS name component"
	check(t, []rule{
		{name: "letters, digits and inner dashes are fine", err: validate.DNSName("a-1__B")},
		{name: "63 characters are fine", err: validate.DNSName(strings.Repeat("a", 63))},
		{name: "a name is needed", err: validate.DNSName(""), want: "name must be provided"},
		{name: "dots are refused", err: validate.DNSName("a.b"), want: noComponent},
		{name: "a dash at the end is refused", err: validate.DNSName("a-"), want: noComponent},
		{name: "a dash at the beginning is refused", err: validate.DNSName("-a"), want: noComponent},
		{name: "64 characters are refused", err: validate.DNSName(strings.Repeat("a", 64)), want: "name must be 63 characters or fewer"},
	})
}

func TestFileName(t *testing.T) {
	const bad = "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]"
	check(t, []rule{
		{name: "dots, dashes and underscores are fine inside", err: validate.FileName("site.conf_v-2")},
		{name: "one character is fine", err: validate.FileName("x")},
		{name: "64 characters are fine", err: validate.FileName(strings.Repeat("a", 64))},
		{name: "a name is needed", err: validate.FileName(""), want: "name must be provided"},
		{name: "a dot at the end is refused", err: validate.FileName("a."), want: bad},
		{name: "a slash is refused", err: validate.FileName("a/b"), want: bad},
		{name: "65 characters are refused", err: validate.FileName(strings.Repeat("a", 65)), want: bad},
	})
}

func TestSecret(t *testing.T) {
	const size = "secret data must be larger than 0 and less than 512000 bytes"
	secret := func(data int, driver *swarmv1.Driver) error {
		return validate.Secret(&swarmv1.SecretSpec{Annotations: called("s"), Data: make([]byte, data), Driver: driver})
	}
	check(t, []rule{
		{name: "one byte is fine", err: secret(1, nil)},
		{name: "511999 bytes are fine", err: secret(511999, nil)},
		{name: "512000 bytes are refused", err: secret(512000, nil), want: size},
		{name: "no data is refused", err: secret(0, nil), want: size},
		{name: "a driver needs a name", err: secret(0, &swarmv1.Driver{}), want: "secret driver must have a name"},
		{name: "no driver is known", err: secret(0, &swarmv1.Driver{Name: "vault"}),
			want: "skep does not support secret drivers: create the secret with its data, without --driver vault"},
		{name: "a name is needed", err: validate.Secret(&swarmv1.SecretSpec{Data: []byte("x")}), want: "name must be provided"},
		{name: "a spec is needed", err: validate.Secret(nil), want: "a spec must be provided"},
	})
}

func TestSecretUpdate(t *testing.T) {
	old := &swarmv1.SecretSpec{Annotations: called("s"), Data: []byte("x"), Templating: &swarmv1.Driver{Name: "golang"}}
	const refusal = "only updates to Labels and Data are allowed"
	check(t, []rule{
		{name: "the same spec is fine", err: validate.SecretUpdate(old, old)},
		{name: "labels alone are fine", err: validate.SecretUpdate(old, &swarmv1.SecretSpec{
			Annotations: &swarmv1.Annotations{Name: "s", Labels: map[string]string{"a": "b"}}})},
		{name: "other data is fine", err: validate.SecretUpdate(old, &swarmv1.SecretSpec{Annotations: called("s"), Data: []byte("y")})},
		{name: "too much data is refused", err: validate.SecretUpdate(old, &swarmv1.SecretSpec{Annotations: called("s"), Data: make([]byte, 512000)}), want: "secret data must be larger than 0 and less than 512000 bytes"},
		{name: "another name is refused", err: validate.SecretUpdate(old, &swarmv1.SecretSpec{Annotations: called("t")}), want: refusal},
		{
			name: "an unknown template driver is refused", want: `unknown template driver "go": the only one is golang`,
			err: validate.Config(&swarmv1.ConfigSpec{
				Annotations: called("c"), Data: []byte("x"), Templating: &swarmv1.Driver{Name: "go"},
			}),
		},
		{name: "other templating is refused", err: validate.SecretUpdate(old, &swarmv1.SecretSpec{Annotations: called("s"), Templating: &swarmv1.Driver{Name: "x"}}), want: refusal},
		{name: "a driver is refused", err: validate.SecretUpdate(old, &swarmv1.SecretSpec{Annotations: called("s"), Driver: &swarmv1.Driver{Name: "x"}}), want: refusal},
		{name: "a spec is needed", err: validate.SecretUpdate(old, nil), want: "a spec must be provided"},
	})
}

func TestConfig(t *testing.T) {
	const size = "config data must be larger than 0 and less than 1024000 bytes"
	config := func(data int) error {
		return validate.Config(&swarmv1.ConfigSpec{Annotations: called("c"), Data: make([]byte, data)})
	}
	check(t, []rule{
		{name: "1023999 bytes are fine", err: config(1023999)},
		{name: "1024000 bytes are refused", err: config(1024000), want: size},
		{name: "no data is refused", err: config(0), want: size},
		{name: "a spec is needed", err: validate.Config(nil), want: "a spec must be provided"},
	})
}

func TestConfigUpdate(t *testing.T) {
	old := &swarmv1.ConfigSpec{Annotations: called("c"), Data: []byte("x")}
	const refusal = "only updates to Labels and Data are allowed"
	check(t, []rule{
		{name: "the same spec is fine", err: validate.ConfigUpdate(old, old)},
		{name: "other data is fine", err: validate.ConfigUpdate(old, &swarmv1.ConfigSpec{Annotations: called("c"), Data: []byte("y")})},
		{name: "too much data is refused", err: validate.ConfigUpdate(old, &swarmv1.ConfigSpec{Annotations: called("c"), Data: make([]byte, 1024000)}), want: "config data must be larger than 0 and less than 1024000 bytes"},
		{name: "another name is refused", err: validate.ConfigUpdate(old, &swarmv1.ConfigSpec{Annotations: called("d")}), want: refusal},
	})
}

func TestClusterUpdate(t *testing.T) {
	expiry := func(d time.Duration) error {
		return validate.ClusterUpdate(&swarmv1.ClusterSpec{Annotations: called("default"), CaConfig: &swarmv1.CAConfig{NodeCertExpiry: durationpb.New(d)}})
	}
	heartbeat := func(d *durationpb.Duration) error {
		return validate.ClusterUpdate(&swarmv1.ClusterSpec{Annotations: called("default"), Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: d}})
	}
	policy := func(alg string) error {
		return validate.ClusterUpdate(&swarmv1.ClusterSpec{Annotations: called("default"), AcceptancePolicy: &swarmv1.AcceptancePolicy{
			Policies: []*swarmv1.AcceptancePolicy_RoleAdmissionPolicy{{Secret: &swarmv1.AcceptancePolicy_RoleAdmissionPolicy_Secret{Alg: alg}}}}})
	}
	check(t, []rule{
		{name: "defaults are fine", err: validate.ClusterUpdate(&swarmv1.ClusterSpec{Annotations: called("default")})},
		{name: "another name is refused", err: validate.ClusterUpdate(&swarmv1.ClusterSpec{Annotations: called("mine")}), want: "modification of cluster name is not allowed"},
		{name: "certificates for an hour are fine", err: expiry(time.Hour)},
		{name: "certificates for less are refused", err: expiry(time.Hour - 1), want: "minimum certificate expiry time is: 1h0m0s"},
		{name: "a heartbeat of 0 is the default", err: heartbeat(durationpb.New(0))},
		{name: "a negative heartbeat is refused", err: heartbeat(durationpb.New(-1)), want: "heartbeat period cannot be negative"},
		{name: "bcrypt is fine", err: policy("bcrypt")},
		{name: "other hashes are refused", err: policy("md5"), want: `the secret of an acceptance policy must be hashed with bcrypt, not "md5"`},
		{name: "a spec is needed", err: validate.ClusterUpdate(nil), want: "a spec must be provided"},
	})
}

func TestNode(t *testing.T) {
	check(t, []rule{
		{name: "an active worker is fine", err: validate.Node(&swarmv1.NodeSpec{})},
		{name: "an unknown role is refused", err: validate.Node(&swarmv1.NodeSpec{DesiredRole: 7}), want: "a node can be a worker or a manager, but not 7"},
		{name: "an unknown availability is refused", err: validate.Node(&swarmv1.NodeSpec{Availability: 7}), want: "the availability of a node can be active, pause or drain, but not 7"},
		{name: "a spec is needed", err: validate.Node(nil), want: "a spec must be provided"},
	})
}

func TestNetwork(t *testing.T) {
	ipam := func(c *swarmv1.IPAMConfig) error {
		return validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), Ipam: &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{c}}})
	}
	check(t, []rule{
		{name: "an overlay is fine", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), DriverConfig: &swarmv1.Driver{Name: "overlay"}, Attachable: true})},
		{name: "an attachable ingress is refused", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), Ingress: true, Attachable: true}), want: "ingress network cannot be attachable"},
		{name: "an ingress that is no overlay is refused", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), Ingress: true, DriverConfig: &swarmv1.Driver{Name: "bridge"}}),
			want: "ingress network must have the overlay driver, not bridge", code: codes.Unimplemented},
		{name: "an unknown carrier is refused", err: validate.Network(&swarmv1.NetworkSpec{
			Annotations: called("n"), DriverConfig: &swarmv1.Driver{Options: map[string]string{"skep.carrier": "engine"}},
		}), want: `option skep.carrier: want skep or engines, not "engine"`},
		{name: "a misspelled option for encryption is refused", err: validate.Network(&swarmv1.NetworkSpec{
			Annotations: called("n"), DriverConfig: &swarmv1.Driver{Options: map[string]string{"Encrypt": "true"}},
		}), want: "unknown option Encrypt: to encrypt the network, use --opt encrypted"},
		{name: "a network of each node is fine", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), DriverConfig: &swarmv1.Driver{Name: "macvlan"}})},
		{name: "a driver that the swarm cannot help is refused", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), DriverConfig: &swarmv1.Driver{Name: "weave"}}),
			want: "network driver weave is not for networks of a swarm: use overlay, or bridge, host, ipvlan or macvlan for one on each node", code: codes.Unimplemented},
		{name: "addresses come from the swarm alone", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("n"), Ipam: &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{Name: "infoblox"}}}),
			want: "ipam driver infoblox is not for networks of a swarm: leave it out, and the swarm gives the addresses", code: codes.Unimplemented},
		{name: "a reserved address is in the subnet", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/24", Reserved: map[string]string{"router": "10.2.0.1"}}),
			want: "ipam configuration: subnet 10.1.0.0/24 does not contain reserved address 10.2.0.1"},
		{name: "the predefined label is reserved", err: validate.Network(&swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{
			Name: "n", Labels: map[string]string{validate.PredefinedLabel: ""}}}),
			want: "label com.docker.swarm.predefined is for the networks that every node has by itself and cannot be given to others", code: codes.PermissionDenied},
		{name: "a name is a DNS name", err: validate.Network(&swarmv1.NetworkSpec{Annotations: called("a b")}), want: "name must be valid as a DNS name component"},
		{name: "subnet, range and gateway are fine", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/16", Range: "10.1.2.0/24", Gateway: "10.1.0.1"})},
		{name: "IPv6 is fine", err: ipam(&swarmv1.IPAMConfig{Subnet: "fd00::/64", Gateway: "fd00::1"})},
		{name: "a subnet is needed", err: ipam(&swarmv1.IPAMConfig{Gateway: "10.1.0.1"}), want: "ipam configuration: a subnet must be provided"},
		{name: "a subnet is a CIDR", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0"}), want: "ipam configuration: invalid subnet 10.1.0.0"},
		{name: "a range is a CIDR", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/16", Range: "x"}), want: "ipam configuration: invalid range x"},
		{name: "a range is inside", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/16", Range: "10.2.0.0/24"}), want: "ipam configuration: subnet 10.1.0.0/16 does not contain range 10.2.0.0/24"},
		{name: "a range is no larger", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/16", Range: "10.1.0.0/8"}), want: "ipam configuration: subnet 10.1.0.0/16 does not contain range 10.1.0.0/8"},
		{name: "a gateway is an address", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/16", Gateway: "x"}), want: "ipam configuration: invalid gateway x"},
		{name: "a gateway is inside", err: ipam(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/16", Gateway: "10.2.0.1"}), want: "ipam configuration: subnet 10.1.0.0/16 does not contain gateway 10.2.0.1"},
		{name: "a spec is needed", err: validate.Network(nil), want: "a spec must be provided"},
	})
}

func TestResource(t *testing.T) {
	check(t, []rule{
		{name: "a name and a kind are fine", err: validate.Resource(called("r"), "k")},
		{name: "a name is needed", err: validate.Resource(nil, "k"), want: "name must be provided"},
		{name: "a kind is needed", err: validate.Resource(called("r"), ""), want: "kind must be provided"},
		{name: "a name stays", err: validate.ResourceUpdate(called("r"), called("s")), want: "the name of a resource cannot be changed"},
		{name: "annotations may be left out", err: validate.ResourceUpdate(called("r"), nil)},
		{name: "an extension needs a name", err: validate.Extension(nil), want: "name must be provided"},
	})
}

func TestVolume(t *testing.T) {
	block := &swarmv1.VolumeAccessMode{AccessType: &swarmv1.VolumeAccessMode_Block{}}
	good := func(change func(*swarmv1.VolumeSpec)) *swarmv1.VolumeSpec {
		spec := &swarmv1.VolumeSpec{Annotations: called("v"), Driver: &swarmv1.Driver{Name: "d"}, AccessMode: block, Group: "g"}
		change(spec)
		return spec
	}
	same := good(func(*swarmv1.VolumeSpec) {})
	const refusal = "only updates to Labels and Availability are allowed"
	check(t, []rule{
		{name: "name, driver and access are enough", err: validate.Volume(same)},
		{name: "a name is needed", err: validate.Volume(good(func(v *swarmv1.VolumeSpec) { v.Annotations = nil })), want: "name must be provided"},
		{name: "a driver is needed", err: validate.Volume(good(func(v *swarmv1.VolumeSpec) { v.Driver = nil })), want: "driver must be provided"},
		{name: "an access mode is needed", err: validate.Volume(good(func(v *swarmv1.VolumeSpec) { v.AccessMode = nil })), want: "access mode must be provided"},
		{name: "an access type is needed", err: validate.Volume(good(func(v *swarmv1.VolumeSpec) { v.AccessMode = &swarmv1.VolumeAccessMode{} })), want: "access mode must be either of a block or of a mount volume"},
		{name: "availability may change", err: validate.VolumeUpdate(same, good(func(v *swarmv1.VolumeSpec) { v.Availability = swarmv1.VolumeSpec_DRAIN }))},
		{name: "the group may not change", err: validate.VolumeUpdate(same, good(func(v *swarmv1.VolumeSpec) { v.Group = "h" })), want: refusal},
		{name: "the name may not change", err: validate.VolumeUpdate(same, good(func(v *swarmv1.VolumeSpec) { v.Annotations = called("w") })), want: refusal},
	})
}
