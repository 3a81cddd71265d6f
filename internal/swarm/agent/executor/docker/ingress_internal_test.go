package docker

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestIngressRoutes_useAnyNetworkThatTheNodeReaches(t *testing.T) {
	at := func(address string) *network.EndpointSettings {
		return &network.EndpointSettings{IPAddress: netip.MustParseAddr(address)}
	}
	c := &container.InspectResponse{NetworkSettings: &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{
		"bridge": at("172.17.0.2"), "front": at("10.0.1.5"), "lan": at("192.168.1.9"),
	}}}
	in := func(name, driver string) *swarmv1.NetworkAttachment {
		return &swarmv1.NetworkAttachment{Network: &swarmv1.Network{
			Spec:        &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: name}, Ingress: name == "ingress"},
			DriverState: &swarmv1.Driver{Name: driver},
		}}
	}
	for _, row := range []struct {
		name     string
		networks []*swarmv1.NetworkAttachment
		beyond   netip.Addr
		want     string
	}{
		{"only ports of the container itself", []*swarmv1.NetworkAttachment{in("ingress", "overlay")}, netip.Addr{}, "tcp 53 to 172.17.0.2:53, tcp 8080 to 172.17.0.2:80, udp 53 to 172.17.0.2:53"},
		{"a port published by the swarm", []*swarmv1.NetworkAttachment{in("ingress", "overlay"), in("lan", "macvlan"), in("front", "overlay")}, netip.MustParseAddr("172.18.0.4"), "tcp 53 to 172.18.0.4:53, tcp 8080 to 172.18.0.4:80, udp 53 to 172.18.0.4:53"},
		{"a network that the node cannot reach", []*swarmv1.NetworkAttachment{in("ingress", "overlay"), in("lan", "macvlan")}, netip.Addr{}, "tcp 53 to nowhere, tcp 8080 to nowhere, udp 53 to nowhere"},
		{"the host's network, where the task opens its ports itself", []*swarmv1.NetworkAttachment{in("ingress", "overlay"), in("host", "host")}, netip.Addr{}, "tcp 8080 to 127.0.0.1:80"},
	} {
		t.Run(row.name, func(t *testing.T) {
			given := &swarmv1.Task{Networks: row.networks, Endpoint: &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{
				{TargetPort: 80, PublishedPort: 8080},
				{TargetPort: 81, PublishedPort: 8081, PublishMode: swarmv1.PortConfig_HOST},
				{TargetPort: 53, PublishedPort: 53},
				{TargetPort: 53, PublishedPort: 53, Protocol: swarmv1.PortConfig_UDP},
			}}}
			var got []string
			for port, to := range ingressRoutes(given, c, row.beyond) {
				where := "nowhere"
				if to.IsValid() {
					where = to.String()
				}
				got = append(got, fmt.Sprintf("%s %d to %s", port.Network, port.Number, where))
			}
			slices.Sort(got)
			if got := strings.Join(got, ", "); got != row.want {
				t.Errorf("%s\nnot %s", got, row.want)
			}
		})
	}
}
