package convert

import (
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TaskSpec(t *swarmv1.TaskSpec) api.TaskSpec {
	out := api.TaskSpec{
		Resources: resourcesOf(t), RestartPolicy: restartPolicyOf(t.GetRestart()), Placement: placementOf(t.GetPlacement()),
		Networks: networkConfigsOf(t.GetNetworks()), LogDriver: driverOf(t.GetLogDriver()), ForceUpdate: t.GetForceUpdate(),
	}
	switch runtime := t.GetRuntime().(type) {
	case *swarmv1.TaskSpec_Container:
		out.Runtime, out.ContainerSpec = api.RuntimeContainer, containerSpecOf(runtime.Container)
	case *swarmv1.TaskSpec_Attachment:
		out.Runtime = api.RuntimeNetworkAttachment
		out.NetworkAttachmentSpec = &api.NetworkAttachmentSpec{ContainerID: runtime.Attachment.GetContainerId()}
	case *swarmv1.TaskSpec_Generic:
		out.Runtime = api.RuntimeType(runtime.Generic.GetKind())
		if out.Runtime == api.RuntimePlugin {
			out.PluginSpec = pluginSpecOf(runtime.Generic.GetPayload().GetValue())
		}
	}
	return out
}

func storedTaskSpec(r *specError, t api.TaskSpec) *swarmv1.TaskSpec {
	out := &swarmv1.TaskSpec{
		Resources: storedResources(r, t.Resources), Restart: storedRestartPolicy(r, t.RestartPolicy), Placement: storedPlacement(r, t.Placement),
		Networks: convertAll(t.Networks, storedNetworkConfig), LogDriver: storedDriver(t.LogDriver), ForceUpdate: t.ForceUpdate,
	}
	switch container, plugin := t.ContainerSpec != nil, t.PluginSpec != nil; {
	case t.NetworkAttachmentSpec != nil || t.Runtime == api.RuntimeNetworkAttachment:
		r.set("invalid Runtime: networks are attached to containers by docker run, not by services")
	case container && !plugin && (t.Runtime == "" || t.Runtime == api.RuntimeContainer):
		spec := storedContainerSpec(r, *t.ContainerSpec)
		if t.Resources != nil && t.Resources.Limits != nil {
			spec.PidsLimit = t.Resources.Limits.Pids
		}
		out.Runtime = &swarmv1.TaskSpec_Container{Container: spec}
	case plugin && !container && t.Runtime == api.RuntimePlugin:
		out.Runtime = &swarmv1.TaskSpec_Generic{Generic: storedPluginSpec(t.PluginSpec)}
	case container || plugin:
		r.set("mismatched Runtime and *Spec fields")
	}
	return out
}

func networkConfigsOf(all []*swarmv1.NetworkAttachmentConfig) []api.NetworkAttachmentConfig {
	return convertAll(all, func(n *swarmv1.NetworkAttachmentConfig) api.NetworkAttachmentConfig {
		return api.NetworkAttachmentConfig{Target: n.GetTarget(), Aliases: n.GetAliases(), DriverOpts: n.GetDriverAttachmentOpts()}
	})
}

func storedNetworkConfig(n api.NetworkAttachmentConfig) *swarmv1.NetworkAttachmentConfig {
	return &swarmv1.NetworkAttachmentConfig{Target: n.Target, Aliases: n.Aliases, DriverAttachmentOpts: n.DriverOpts}
}
