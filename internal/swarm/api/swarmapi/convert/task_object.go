package convert

import (
	"net/netip"

	"github.com/moby/moby/api/types/network"
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// Task converts a task, with the cause of its status.
func Task(t *swarmv1.Task) extension.Task {
	out := TaskWithoutShared(t)
	out.Spec, out.NetworksAttachments = TaskSpec(t.GetSpec()), convertAll(t.GetNetworks(), attachmentOf)
	return out
}

// TaskWithoutShared converts a task without the fields that it shares with others.
func TaskWithoutShared(t *swarmv1.Task) extension.Task {
	out := api.Task{
		ID: t.GetId(), Meta: metaOf(t.GetMeta()), Annotations: annotationsOf(t.GetAnnotations()),
		ServiceID: t.GetServiceId(), Slot: int(t.GetSlot()), NodeID: t.GetNodeId(),
		Status: taskStatusOf(t.GetStatus()), DesiredState: api.TaskState(EnumName(t.GetDesiredState())),
		GenericResources: genericOf(t.GetAssignedGenericResources()),
	}
	if i := t.GetJobIteration(); i != nil {
		out.JobIteration = &api.Version{Index: i.GetIndex()}
	}
	for _, v := range t.GetVolumes() {
		out.Volumes = append(out.Volumes, api.VolumeAttachment{ID: v.GetId(), Source: v.GetSource(), Target: v.GetTarget()})
	}
	return extension.Task{Task: out, Cause: extension.CauseOf(t.GetStatus())}
}

func taskStatusOf(s *swarmv1.TaskStatus) api.TaskStatus {
	out := api.TaskStatus{
		Timestamp: Time(s.GetTimestamp()), State: api.TaskState(EnumName(s.GetState())), Message: s.GetMessage(), Err: s.GetErr(),
		PortStatus: api.PortStatus{Ports: convertAll(s.GetPortStatus().GetPorts(), portOf)},
	}
	if c := s.GetContainer(); c != nil {
		out.ContainerStatus = &api.ContainerStatus{ContainerID: c.GetContainerId(), PID: int(c.GetPid()), ExitCode: int(c.GetExitCode())}
	}
	return out
}

func attachmentOf(a *swarmv1.NetworkAttachment) api.NetworkAttachment {
	return api.NetworkAttachment{Network: AttachedNetwork(a.GetNetwork()), Addresses: Addresses(a)}
}

func Addresses(a *swarmv1.NetworkAttachment) []netip.Prefix {
	var all []netip.Prefix
	for _, text := range a.GetAddresses() {
		if addr, err := netip.ParsePrefix(text); err == nil {
			all = append(all, addr)
		}
	}
	return all
}

// AttachedNetwork converts a network to the form in which tasks show it.
func AttachedNetwork(n *swarmv1.Network) api.Network {
	spec := n.GetSpec()
	out := api.Network{ID: n.GetId(), Meta: metaOf(n.GetMeta()), IPAMOptions: ipamOptionsOf(n.GetIpam()), Spec: api.NetworkSpec{
		Annotations: annotationsOf(spec.GetAnnotations()), DriverConfiguration: driverOf(spec.GetDriverConfig()),
		IPv6Enabled: spec.GetIpv6Enabled(), Internal: spec.GetInternal(), Attachable: spec.GetAttachable(), Ingress: spec.GetIngress(),
		IPAMOptions: ipamOptionsOf(spec.GetIpam()), Scope: "swarm",
	}}
	if d := driverOf(n.GetDriverState()); d != nil {
		out.DriverState = *d
	}
	if from := spec.GetNetwork(); from != "" {
		out.Spec.ConfigFrom = &network.ConfigReference{Network: from}
	}
	return out
}

func ipamOptionsOf(o *swarmv1.IPAMOptions) *api.IPAMOptions {
	if o == nil {
		return nil
	}
	out := &api.IPAMOptions{}
	if d := driverOf(o.GetDriver()); d != nil {
		out.Driver = *d
	}
	for _, c := range ipamOf(o).Config {
		out.Configs = append(out.Configs, api.IPAMConfig{Subnet: c.Subnet, Range: c.IPRange, Gateway: c.Gateway})
	}
	return out
}
