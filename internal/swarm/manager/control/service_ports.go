package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkPublishedPorts returns an error for published ports that cannot work on the service's networks, or that
// the swarm needs.
func (s *Server) checkPublishedPorts(view *store.View, spec *swarmv1.ServiceSpec) error {
	ports := spec.GetEndpoint().GetPorts()
	if len(ports) == 0 {
		return nil
	}
	var networks []*swarmv1.Network
	for _, a := range spec.GetTask().GetNetworks() {
		networks = append(networks, view.Networks.Get(a.GetTarget()))
	}
	if problem, certain := validate.PortProblem(networks); certain {
		return invalid("port %d cannot be published: %s",
			cmp.Or(ports[0].GetPublishedPort(), ports[0].GetTargetPort()), problem)
	}
	return cmp.Or(checkHostNetworkPorts(view, spec), s.checkSwarmsPorts(view, spec))
}

// checkChangedPorts is like checkPublishedPorts for an update. A service that an earlier release has accepted with such
// ports can still be updated, unless that adds a port.
func (s *Server) checkChangedPorts(view *store.View, old, spec *swarmv1.ServiceSpec) error {
	isNew := func(p *swarmv1.PortConfig) bool {
		isEqual := func(before *swarmv1.PortConfig) bool { return proto.Equal(before, p) }
		return !slices.ContainsFunc(old.GetEndpoint().GetPorts(), isEqual)
	}
	if s.checkPublishedPorts(view, old) != nil && !slices.ContainsFunc(spec.GetEndpoint().GetPorts(), isNew) {
		return nil
	}
	return s.checkPublishedPorts(view, spec)
}

// checkSwarmsPorts returns an error for a port that would take over the traffic between nodes on all their addresses.
func (s *Server) checkSwarmsPorts(view *store.View, spec *swarmv1.ServiceSpec) error {
	tunnel := uint32(extension.DataPathPort(view.Cluster().GetVXLANUDPPort()))
	bindings, _ := skeplabel.PublishOf(spec.GetAnnotations()) // the spec is valid
	for _, p := range spec.GetEndpoint().GetPorts() {
		number, isIngress := p.GetPublishedPort(), p.GetPublishMode() == swarmv1.PortConfig_INGRESS
		switch protocol := p.GetProtocol(); {
		case bindings.Addresses(p) != nil:
		case protocol == swarmv1.PortConfig_UDP && tunnel <= number && number <= tunnel+2:
			return invalid("port %d/udp cannot be published: the swarm's networks use it; choose another one", number)
		case protocol == swarmv1.PortConfig_TCP && isIngress && s.isManagerPort(number):
			return invalid("port %d cannot be published: the swarm's managers listen on it; choose another one", number)
		}
	}
	return nil
}

func (s *Server) isManagerPort(number uint32) bool {
	for _, member := range s.raft.Managers() {
		if strings.HasSuffix(member.GetAddr(), fmt.Sprintf(":%d", number)) {
			return true
		}
	}
	return false
}

// checkHostNetworkPorts returns an error for published ports that cannot work for tasks on the host
// network. Such a task listens directly on its node, so a port can only be published in host mode
// and with the same number.
func checkHostNetworkPorts(view *store.View, spec *swarmv1.ServiceSpec) error {
	networks := spec.GetTask().GetNetworks()
	if len(networks) != 1 || view.Networks.Get(networks[0].GetTarget()).GetSpec().GetDriverConfig().GetName() != "host" {
		return nil
	}
	if skeplabel.HasPublish(spec.GetAnnotations()) {
		return invalid("label %s: on the host network, the task's program chooses the addresses on which it listens",
			skeplabel.Publish)
	}
	for _, p := range spec.GetEndpoint().GetPorts() {
		if p.GetPublishMode() != swarmv1.PortConfig_HOST || p.GetPublishedPort() != 0 && p.GetPublishedPort() != p.GetTargetPort() {
			return invalid("port %d cannot be published: on the host network, a task answers on port %d of its own node; leave the port out, or publish it in host mode with the same number on both sides",
				cmp.Or(p.GetPublishedPort(), p.GetTargetPort()), p.GetTargetPort())
		}
	}
	return nil
}

func portsAreFree(view *store.View, service *swarmv1.Service) error {
	if usesIngress(service) && ingress(view) == nil {
		return unmet("service needs ingress network, but no ingress network is present")
	}
	p, owner := tasks.TakenPort(service.GetId(), service.GetSpec().GetEndpoint().GetPorts(), view.Services.All())
	if owner == nil {
		return nil
	}
	as := "an ingress port"
	if p.GetPublishMode() == swarmv1.PortConfig_HOST {
		as = "a host-published port"
	}
	return invalid("port '%d' is already in use by service '%s' (%s) as %s",
		p.GetPublishedPort(), owner.GetSpec().GetAnnotations().GetName(), owner.GetId(), as)
}
