package control

import (
	"context"
	"net/netip"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// GetNetwork returns a network by its ID or, without one, by its name.
func (s *Server) GetNetwork(ctx context.Context, req *swarmv1.GetNetworkRequest) (*swarmv1.GetNetworkResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	network, err := getNetwork(view, req.GetNetworkId(), req.GetName())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetNetworkResponse{Network: network}, nil
}

func (s *Server) ListNetworks(ctx context.Context, req *swarmv1.ListNetworksRequest) (*swarmv1.ListNetworksResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	networks := list(view.Networks, f, func(n *swarmv1.Network) bool {
		return matches(f, n.GetId(), n.GetSpec().GetAnnotations())
	})
	return &swarmv1.ListNetworksResponse{Networks: networks}, nil
}

func (s *Server) CreateNetwork(ctx context.Context, req *swarmv1.CreateNetworkRequest) (*swarmv1.CreateNetworkResponse, error) {
	if err := validate.Network(req.GetSpec()); err != nil {
		return nil, err
	}
	network := &swarmv1.Network{Id: randomid.New(), Spec: proto.CloneOf(req.GetSpec())}
	err := s.update(ctx, func(tx *store.Tx) error {
		if validate.IsIngress(network.GetSpec()) {
			if other := ingress(tx.View); other != nil {
				return status.Errorf(codes.AlreadyExists, "ingress network (%s) is already present", other.GetId())
			}
		}
		if err := validate.MTU(network.GetSpec(), tx.Nodes.All()); err != nil {
			return err
		}
		if err := checkSubnets(tx.View, network.GetSpec()); err != nil {
			return err
		}
		if err := checkPools(tx.View, network.GetSpec()); err != nil {
			return err
		}
		return create(tx, network, "network with name", network.GetSpec().GetAnnotations().GetName())
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.CreateNetworkResponse{Network: network}, nil
}

// checkSubnets returns an error if another network uses one of the subnets, because addresses would
// be ambiguous.
func checkSubnets(view *store.View, spec *swarmv1.NetworkSpec) error {
	wanted := slices.DeleteFunc(subnetsOf(spec.GetIpam()), swarmv1.AsksForSize)
	if len(wanted) == 0 || !swarmv1.SpansNodes(spec) {
		return nil
	}
	for i, p := range wanted {
		if slices.ContainsFunc(wanted[:i], p.Overlaps) {
			return invalid("invalid pool request: Pool overlaps with other one on this address space: subnet %s overlaps another one of the same network", p)
		}
	}
	for other := range view.Networks.All() {
		if !swarmv1.SpansNodes(other.GetSpec()) {
			continue
		}
		for _, has := range usedSubnets(other) {
			if i := slices.IndexFunc(wanted, has.Overlaps); i >= 0 {
				return invalid("invalid pool request: Pool overlaps with other one on this address space: subnet %s overlaps %s of network %s: choose another one", wanted[i], has, other.GetSpec().GetAnnotations().GetName())
			}
		}
	}
	return nil
}

// checkPools returns an error if a spec asks for an IPv4 subnet by its size, and the address pools have no such room.
func checkPools(view *store.View, spec *swarmv1.NetworkSpec) error {
	for _, size := range subnetsOf(spec.GetIpam()) {
		if !swarmv1.AsksForSize(size) || !size.Addr().Is4() {
			continue
		}
		pools := ipam.ParsePools(view.Cluster().GetDefaultAddressPool())
		space := ipam.NewSpace(pools, size.Bits())
		for other := range view.Networks.All() {
			for _, used := range usedSubnets(other) {
				space.Reserve(used)
			}
		}
		if _, found := space.Allocate(); !found {
			return invalid("the swarm's address pools %v have no free subnet of the size /%d: "+
				"ask for a smaller one, or name a subnet", pools, size.Bits())
		}
	}
	return nil
}

// usedSubnets returns the subnets that a network has, and those that it has named and not got yet.
func usedSubnets(n *swarmv1.Network) []netip.Prefix {
	named := slices.DeleteFunc(subnetsOf(n.GetSpec().GetIpam()), swarmv1.AsksForSize)
	return append(subnetsOf(n.GetIpam()), named...)
}

func subnetsOf(options *swarmv1.IPAMOptions) []netip.Prefix {
	var subnets []netip.Prefix
	for _, c := range options.GetConfigs() {
		if p, err := netip.ParsePrefix(c.GetSubnet()); err == nil {
			subnets = append(subnets, p)
		}
	}
	return subnets
}

func (s *Server) RemoveNetwork(ctx context.Context, req *swarmv1.RemoveNetworkRequest) (*swarmv1.RemoveNetworkResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		network, err := getNetwork(tx.View, req.GetNetworkId(), req.GetName())
		if err != nil {
			return err
		}
		if err := checkNetworkUnused(tx.View, network); err != nil {
			return err
		}
		return tx.Delete(network)
	})
	return &swarmv1.RemoveNetworkResponse{}, err
}

func getNetwork(view *store.View, id, name string) (*swarmv1.Network, error) {
	if id != "" || name == "" {
		return get(view.Networks, "network", id)
	}
	network := view.Networks.ByName(name)
	if network == nil {
		return nil, status.Errorf(codes.NotFound, "network %s not found", name)
	}
	return network, nil
}

func ingress(view *store.View) *swarmv1.Network {
	for network := range view.Networks.All() {
		if validate.IsIngress(network.GetSpec()) {
			return network
		}
	}
	return nil
}

// checkNetworkUnused returns an error if a network is in use.
func checkNetworkUnused(view *store.View, network *swarmv1.Network) error {
	id := network.GetId()
	if validate.IsPredefined(network.GetSpec()) {
		return unmet("network %s is one that every node has by itself and cannot be removed", id)
	}
	if validate.IsIngress(network.GetSpec()) {
		for service := range view.Services.All() {
			if usesIngress(service) {
				return unmet("ingress network cannot be removed because service %s depends on it", service.GetId())
			}
		}
	}
	for service := range view.Services.ByNetwork(id) {
		return unmet("network %s is in use by service %s", id, service.GetId())
	}
	for task := range view.Tasks.ByNetwork(id) {
		if task.GetServiceId() != "" && view.Services.Get(task.GetServiceId()) == nil {
			continue // the task is ending: its service was removed
		}
		if task.GetDesiredState() <= swarmv1.TaskState_RUNNING && task.GetStatus().GetState() <= swarmv1.TaskState_RUNNING {
			return unmet("network %s is in use by task %s", id, task.GetId())
		}
	}
	return nil
}

// usesIngress reports whether the service publishes ports on the ingress network.
func usesIngress(service *swarmv1.Service) bool {
	for _, port := range service.GetSpec().GetEndpoint().GetPorts() {
		if port.GetPublishMode() == swarmv1.PortConfig_INGRESS {
			return true
		}
	}
	return false
}
