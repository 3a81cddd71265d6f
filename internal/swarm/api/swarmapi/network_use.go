package swarmapi

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
)

// usedNetworks returns the IDs of all networks to which a service or a container is
// attached.
func usedNetworks(ctx context.Context, control swarmv1.ControlClient) (map[string]bool, error) {
	services, err := control.ListServices(ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return nil, err
	}
	containers, err := attachedContainers(ctx, control)
	if err != nil {
		return nil, err
	}
	used := map[string]bool{}
	for _, s := range services.GetServices() {
		for _, a := range slices.Concat(s.GetSpec().GetTask().GetNetworks(), s.GetSpec().GetNetworks()) {
			used[a.GetTarget()] = true
		}
	}
	for _, t := range containers {
		for _, a := range t.GetNetworks() {
			used[a.GetNetwork().GetId()] = true
		}
	}
	return used, nil
}

// describeNetwork adds the services on a network, their tasks, the nodes on which it exists, and its status.
func describeNetwork(ctx context.Context, control swarmv1.ControlClient, n *network.Inspect) error {
	nodes, err := control.ListNodes(ctx, &swarmv1.ListNodesRequest{})
	if err != nil {
		return err
	}
	containers, err := attachedContainers(ctx, control)
	if err != nil {
		return err
	}
	tasks, err := describeServices(ctx, control, n, nodes.GetNodes())
	if err != nil {
		return err
	}
	used := map[string]bool{} // by node ID
	var attachments []*swarmv1.NetworkAttachment
	for _, t := range slices.Concat(tasks, containers) {
		if _, on := networkTask(n, t); on && t.GetStatus().GetState() <= swarmv1.TaskState_RUNNING {
			used[t.GetNodeId()] = used[t.GetNodeId()] || t.GetDesiredState() <= swarmv1.TaskState_COMPLETE
			attachments = append(attachments, t.GetNetworks()...)
		}
	}
	isThis := func(a *swarmv1.NetworkAttachment) bool { return a.GetNetwork().GetId() == n.ID }
	for _, node := range nodes.GetNodes() {
		if used[node.GetId()] || slices.ContainsFunc(node.GetAttachments(), isThis) {
			ip, _ := netip.ParseAddr(node.GetStatus().GetAddr())
			n.Peers = append(n.Peers, network.PeerInfo{Name: node.GetId()[:min(12, len(node.GetId()))], IP: ip})
			attachments = append(attachments, node.GetAttachments()...)
		}
	}
	n.Status = networkStatus(n, attachments)
	return nil
}

// networkStatus counts the used and free addresses of a network with its services.
func networkStatus(n *network.Inspect, attachments []*swarmv1.NetworkAttachment) *network.Status {
	var held []netip.Addr
	for _, s := range n.Services {
		held = append(held, s.VIP)
	}
	for _, a := range attachments {
		for _, text := range a.GetAddresses() {
			if p, err := netip.ParsePrefix(text); err == nil && a.GetNetwork().GetId() == n.ID {
				held = append(held, p.Addr())
			}
		}
	}
	subnets := network.SubnetStatuses{}
	for _, c := range n.IPAM.Config {
		if !c.Subnet.IsValid() {
			continue
		}
		pool, used := ipam.NewPool(c.Subnet, c.IPRange), uint64(1) // the subnet's own address
		if c.Subnet.Addr().Is4() {
			used++ // the broadcast address
		}
		for _, a := range slices.AppendSeq(append(held, c.Gateway), maps.Values(c.AuxAddress)) {
			if pool.Reserve(a) {
				used++
			}
		}
		subnets[c.Subnet] = network.SubnetStatus{IPsInUse: used, DynamicIPsAvailable: pool.Available()}
	}
	return &network.Status{IPAM: network.IPAMStatus{Subnets: subnets}}
}

// attachedContainers returns the tasks that stand for containers in attachable networks.
func attachedContainers(ctx context.Context, control swarmv1.ControlClient) ([]*swarmv1.Task, error) {
	filters := &swarmv1.ListTasksRequest_Filters{Runtimes: []string{"attachment"}}
	list, err := control.ListTasks(ctx, &swarmv1.ListTasksRequest{Filters: filters})
	return list.GetTasks(), err
}

// describeServices adds the services on a network and their running tasks. It returns all their tasks.
func describeServices(
	ctx context.Context, control swarmv1.ControlClient, n *network.Inspect, nodes []*swarmv1.Node,
) ([]*swarmv1.Task, error) {
	hosts := map[string]string{}
	for _, node := range nodes {
		hosts[node.GetId()] = node.GetStatus().GetAddr()
	}
	services, err := control.ListServices(ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return nil, err
	}
	n.Services = map[string]network.ServiceInfo{}
	names := map[string]string{}
	for _, s := range services.GetServices() {
		if info, on := networkService(n, s); on {
			name := s.GetSpec().GetAnnotations().GetName()
			n.Services[name], names[s.GetId()] = info, name
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	filters := &swarmv1.ListTasksRequest_Filters{ServiceIds: slices.Collect(maps.Keys(names))}
	tasks, err := control.ListTasks(ctx, &swarmv1.ListTasksRequest{Filters: filters})
	if err != nil {
		return nil, err
	}
	for _, t := range tasks.GetTasks() {
		wanted := t.GetDesiredState() <= swarmv1.TaskState_COMPLETE
		if backend, on := networkTask(n, t); on && wanted && t.GetStatus().GetState() == swarmv1.TaskState_RUNNING {
			backend.Info = map[string]string{"Host IP": hosts[t.GetNodeId()]}
			info := n.Services[names[t.GetServiceId()]]
			info.Tasks = append(info.Tasks, backend)
			n.Services[names[t.GetServiceId()]] = info
		}
	}
	return tasks.GetTasks(), nil
}

// networkService returns the description of a service on a network. on reports whether the
// service is attached to it.
func networkService(n *network.Inspect, s *swarmv1.Service) (info network.ServiceInfo, on bool) {
	info = network.ServiceInfo{Ports: []string{}, Tasks: []network.Task{}}
	for _, a := range slices.Concat(s.GetSpec().GetTask().GetNetworks(), s.GetSpec().GetNetworks()) {
		on = on || a.GetTarget() == n.ID
	}
	for _, v := range s.GetEndpoint().GetVirtualIps() {
		if v.GetNetworkId() == n.ID {
			p, _ := netip.ParsePrefix(v.GetAddr())
			info.VIP, on = p.Addr(), true
		}
	}
	for _, p := range s.GetEndpoint().GetPorts() {
		if n.Ingress && p.GetPublishMode() == swarmv1.PortConfig_INGRESS {
			info.Ports = append(info.Ports, fmt.Sprintf("Target: %d, Publish: %d", p.GetTargetPort(), p.GetPublishedPort()))
		}
	}
	return info, on
}

// networkTask returns the description of a task on a network. on reports whether the task is
// attached to it.
func networkTask(n *network.Inspect, t *swarmv1.Task) (backend network.Task, on bool) {
	for _, a := range t.GetNetworks() {
		if a.GetNetwork().GetId() != n.ID || len(a.GetAddresses()) == 0 {
			continue
		}
		p, _ := netip.ParsePrefix(a.GetAddresses()[0])
		return network.Task{Name: swarmv1.TaskName(t), EndpointIP: p.Addr()}, true
	}
	return backend, false
}
