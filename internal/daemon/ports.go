package daemon

import (
	"net/netip"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/network/ingress"
)

// restorePorts passes to the ingress what the previous process has left.
func (d *nodeDaemon) restorePorts() {
	var forwarded map[ingress.Port][]netip.Addr
	if d.dataPlane != nil {
		forwarded = d.dataPlane.ForwardedPorts()
	}
	if err := d.ports.Restore(forwarded); err != nil {
		d.cfg.Logger.Warn("cannot read the recorded conflicts of published ports; looking for them anew", "err", err)
	}
}

// portConflicts is for node.Components.
func (d *nodeDaemon) portConflicts(s *swarmv1.Service) []extension.PortConflict {
	bindings, _ := skeplabel.PublishOf(s.GetSpec().GetAnnotations()) // the spec is valid
	ports := map[ingress.Port][]netip.Addr{}
	for _, p := range s.GetSpec().GetEndpoint().GetPorts() {
		if p.GetPublishMode() == swarmv1.PortConfig_INGRESS {
			protocol := strings.ToLower(p.GetProtocol().String())
			ports[ingress.Port{Network: protocol, Number: uint16(p.GetPublishedPort())}] = bindings.Addresses(p)
		}
	}
	return d.ports.Predict(s.GetId(), ports)
}
