package skeplabel

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// maxExposed limits the ports that the ranges of one service expand to.
const maxExposed = 1 << 16

// ExposeOf returns the ports that a service's containers expose in addition to those of their image.
func ExposeOf(service *swarmv1.Annotations) []network.Port {
	return valueOf(service, Expose, parseExpose)
}

func parseExpose(text string) (ports []network.Port, _ error) {
	protocols := []network.IPProtocol{network.TCP, network.UDP, network.SCTP}
	for entry := range strings.SplitSeq(text, ",") {
		r, err := network.ParsePortRange(strings.TrimSpace(entry))
		if err != nil || r.Start() == 0 || !slices.Contains(protocols, r.Proto()) {
			return nil, fmt.Errorf("%q is no port: want entries such as 80,53/udp,7000-7005", entry)
		}
		ports = slices.AppendSeq(ports, r.All())
		if len(ports) > maxExposed {
			return nil, fmt.Errorf("it has more than %d ports", maxExposed)
		}
	}
	return ports, nil
}
