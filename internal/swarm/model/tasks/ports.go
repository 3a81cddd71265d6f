package tasks

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// HasOtherPorts reports whether a task publishes other ports than those allocated for its service's current spec, or on
// other addresses. A task gets both at its assignment, so after a rollback they can differ although the specs do not.
func HasOtherPorts(s *swarmv1.Service, t *swarmv1.Task) bool {
	allocated, has := s.GetEndpoint(), t.GetEndpoint()
	if allocated == nil || !WasAssigned(t) {
		return false
	}
	own, current := t.GetServiceAnnotations(), s.GetSpec().GetAnnotations()
	if own != current && !skeplabel.SamePublish(own, current) {
		return true
	}
	if slices.EqualFunc(allocated.GetPorts(), has.GetPorts(), (*swarmv1.PortConfig).EqualVT) {
		return false
	}
	inOrder := func(e *swarmv1.Endpoint) protoreflect.Message {
		return canonicalEndpoint(&swarmv1.EndpointSpec{Ports: e.GetPorts()}).ProtoReflect()
	}
	return proto.Equal(allocated.GetSpec(), s.GetSpec().GetEndpoint()) && !equal(inOrder(allocated), inOrder(has))
}

// publishedPort identifies a port on the nodes. On the ingress network it is open on all nodes and
// belongs to one service; in host mode the scheduler finds a node on which it is free.
type publishedPort struct {
	protocol swarmv1.PortConfig_Protocol
	port     uint32
}

// TakenPort returns a port of another service that conflicts with the ports that a service asks for, and that other
// service. Both are nil if there is none.
func TakenPort(
	serviceID string, asked []*swarmv1.PortConfig, all iter.Seq[*swarmv1.Service],
) (*swarmv1.PortConfig, *swarmv1.Service) {
	wanted := make(map[publishedPort]swarmv1.PortConfig_PublishMode)
	for _, p := range asked {
		if p.GetPublishedPort() != 0 {
			wanted[publishedPort{p.GetProtocol(), p.GetPublishedPort()}] = p.GetPublishMode()
		}
	}
	if len(wanted) == 0 {
		return nil, nil
	}
	for other := range all {
		if other.GetId() == serviceID {
			continue
		}
		// The ports in the spec, and those that the allocator has chosen.
		for _, p := range slices.Concat(other.GetSpec().GetEndpoint().GetPorts(), other.GetEndpoint().GetPorts()) {
			mode, ok := wanted[publishedPort{p.GetProtocol(), p.GetPublishedPort()}]
			if ok && (mode != swarmv1.PortConfig_HOST || p.GetPublishMode() != swarmv1.PortConfig_HOST) {
				return p, other
			}
		}
	}
	return nil, nil
}
