package convert

import (
	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
)

func Node(n *swarmv1.Node) api.Node {
	node := api.Node{
		ID: n.GetId(), Meta: metaOf(n.GetMeta()),
		Spec: api.NodeSpec{
			Annotations:  annotationsOf(n.GetSpec().GetAnnotations()),
			Role:         api.NodeRole(EnumName(n.GetSpec().GetDesiredRole())),
			Availability: api.NodeAvailability(EnumName(n.GetSpec().GetAvailability())),
		},
		Description: descriptionOf(n.GetDescription()),
		Status: api.NodeStatus{
			State: api.NodeState(EnumName(n.GetStatus().GetState())), Message: n.GetStatus().GetMessage(), Addr: n.GetStatus().GetAddr(),
		},
	}
	if m := n.GetManagerStatus(); m != nil {
		node.ManagerStatus = &api.ManagerStatus{Leader: m.GetLeader(), Reachability: api.Reachability(EnumName(m.GetReachability())), Addr: m.GetAddr()}
	}
	return node
}

func descriptionOf(d *swarmv1.NodeDescription) api.NodeDescription {
	out := api.NodeDescription{
		Hostname: d.GetHostname(),
		Platform: api.Platform{Architecture: d.GetPlatform().GetArchitecture(), OS: d.GetPlatform().GetOs()},
		Resources: api.Resources{
			NanoCPUs: d.GetResources().GetNanoCpus(), MemoryBytes: d.GetResources().GetMemoryBytes(),
			GenericResources: genericOf(d.GetResources().GetGeneric()),
		},
		Engine: api.EngineDescription{EngineVersion: d.GetEngine().GetEngineVersion(), Labels: d.GetEngine().GetLabels()},
		TLSInfo: api.TLSInfo{
			TrustRoot:         string(d.GetTlsInfo().GetTrustRoot()),
			CertIssuerSubject: d.GetTlsInfo().GetCertIssuerSubject(), CertIssuerPublicKey: d.GetTlsInfo().GetCertIssuerPublicKey(),
		},
	}
	for _, p := range d.GetEngine().GetPlugins() {
		out.Engine.Plugins = append(out.Engine.Plugins, api.PluginDescription{Type: p.GetType(), Name: p.GetName()})
	}
	for _, c := range d.GetCsiInfo() {
		info := api.NodeCSIInfo{PluginName: c.GetPluginName(), NodeID: c.GetNodeId(), MaxVolumesPerNode: c.GetMaxVolumesPerNode()}
		if t := c.GetAccessibleTopology(); t != nil {
			info.AccessibleTopology = &api.Topology{Segments: t.GetSegments()}
		}
		out.CSIInfo = append(out.CSIInfo, info)
	}
	return out
}

func genericOf(all []*swarmv1.GenericResource) []api.GenericResource {
	var out []api.GenericResource
	for _, g := range all {
		if n := g.GetNamedResourceSpec(); n != nil {
			out = append(out, api.GenericResource{NamedResourceSpec: &api.NamedGenericResource{Kind: n.GetKind(), Value: n.GetValue()}})
		}
		if d := g.GetDiscreteResourceSpec(); d != nil {
			out = append(out, api.GenericResource{DiscreteResourceSpec: &api.DiscreteGenericResource{Kind: d.GetKind(), Value: d.GetValue()}})
		}
	}
	return out
}

// StoredNodeSpec returns a copy of was with the fields of s, which are those that users
// may change.
func StoredNodeSpec(s api.NodeSpec, was *swarmv1.NodeSpec) (*swarmv1.NodeSpec, error) {
	spec := &swarmv1.NodeSpec{}
	if was != nil {
		spec = proto.CloneOf(was)
	}
	role, ok := ParseEnum[swarmv1.NodeRole](swarmv1.NodeRole_value, string(s.Role))
	if !ok {
		return nil, dockerapi.Invalid("invalid Role: %q", s.Role)
	}
	availability, err := StoredAvailability(s.Availability)
	if err != nil {
		return nil, err
	}
	spec.Annotations, spec.DesiredRole, spec.Availability = annotate(was.GetAnnotations(), s.Annotations), role, availability
	return spec, nil
}

// StoredAvailability converts an availability from the API. Empty means active.
func StoredAvailability(a api.NodeAvailability) (swarmv1.NodeSpec_Availability, error) {
	if a == "" {
		return swarmv1.NodeSpec_ACTIVE, nil
	}
	stored, ok := ParseEnum[swarmv1.NodeSpec_Availability](swarmv1.NodeSpec_Availability_value, string(a))
	if !ok {
		return 0, dockerapi.Invalid("invalid Availability: %q", a)
	}
	return stored, nil
}
