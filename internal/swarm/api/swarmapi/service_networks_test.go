package swarmapi_test

import (
	"fmt"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// openWithNetworks returns a swarm with a network of each kind. Only earlier releases would create "old".
func openWithNetworks(t *testing.T) *harness {
	d := openWithSwarm(t)
	from := &swarmv1.NetworkSpec_Network{Network: "conf"}
	parent := map[string]string{"parent": "eth0"}
	for name, spec := range map[string]*swarmv1.NetworkSpec{
		"lan":  {DriverConfig: &swarmv1.Driver{Name: "macvlan"}, ConfigFrom: from},
		"lan2": {DriverConfig: &swarmv1.Driver{Name: "ipvlan"}, ConfigFrom: from},
		"in":   {DriverConfig: &swarmv1.Driver{Name: "macvlan"}, ConfigFrom: from, Internal: true},
		"br":   {DriverConfig: &swarmv1.Driver{Name: "bridge"}, ConfigFrom: from},
		"ov":   {DriverConfig: &swarmv1.Driver{Name: "overlay"}},
		"shut": {DriverConfig: &swarmv1.Driver{Name: "overlay"}, Internal: true},
		"old":  {DriverConfig: &swarmv1.Driver{Name: "macvlan", Options: parent}},
	} {
		spec.Annotations = &swarmv1.Annotations{Name: name}
		err := d.node.Store.Update(t.Context(), func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Network{Id: name + "-id", Spec: spec})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// attached returns the spec of a service on networks, with a port in this mode unless that is empty.
func attached(name, networks, mode string) string {
	var targets []string
	for n := range strings.FieldsSeq(networks) {
		targets = append(targets, fmt.Sprintf(`{"Target":%q}`, n))
	}
	var port string
	if mode != "" {
		port = fmt.Sprintf(`{"TargetPort":80,"PublishMode":%q}`, mode)
	}
	return fmt.Sprintf(`{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":"web"},"Networks":[%s]},
		"EndpointSpec":{"Ports":[%s]}}`, name, strings.Join(targets, ","), port)
}

func TestServices_cannotPublishPortsOnMacvlanOrInternalNetworks(t *testing.T) {
	d := openWithNetworks(t)
	ask[api.ServiceCreateResponse](d, "POST", "/services/create", attached("web", "lan", ""), 201)
	update := fmt.Sprintf("/services/web/update?version=%d", d.service("web").Version.Index)
	for _, c := range []struct{ networks, mode, want string }{
		{"lan", "ingress", "a node cannot reach its tasks on the macvlan network lan"},
		{"lan2 lan", "host", "a node cannot reach its tasks on the ipvlan network lan2"},
		{"in", "ingress", "a node cannot reach its tasks on the macvlan network in"},
		{"shut", "ingress", "the network shut is internal"},
		{"ov lan", "ingress", "answers are lost, because the macvlan network lan has the default route"},
	} {
		for path, name := range map[string]string{"/services/create": "new", update: "web"} {
			got := ask[struct{ Message string }](d, "POST", path, attached(name, c.networks, c.mode), 400).Message
			if !strings.Contains(got, "port 80 cannot be published: "+c.want) {
				t.Errorf("%s with %q: got %q", path, c, got)
			}
		}
	}
}

func TestServices_warnOfNetworksOfTheMachines(t *testing.T) {
	d := openWithNetworks(t)
	for name, c := range map[string]struct{ networks, mode, want string }{
		"internal": {"in ov", "ingress", ""},
		"bridge":   {"br lan2", "host", "answers are lost if the ipvlan network lan2 has the default route"},
		"two":      {"shut ov", "ingress", ""},
		"no-ports": {"lan ov", "", ""},
		"others":   {"br ov", "ingress", ""},
		"stored":   {"old", "", "network old: all nodes would give out the same addresses"},
	} {
		spec := attached(name, c.networks, c.mode)
		wantWarning(t, name, ask[api.ServiceCreateResponse](d, "POST", "/services/create", spec, 201).Warnings, c.want)
		path := fmt.Sprintf("/services/%s/update?version=%d", name, d.service(name).Version.Index)
		wantWarning(t, name, ask[api.ServiceUpdateResponse](d, "POST", path, spec, 200).Warnings, c.want)
	}
}
