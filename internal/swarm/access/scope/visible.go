package scope

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// view is the swarm as one user sees it. Its methods return an object in that form, or nil if it is hidden. They do
// not modify the object.
type view struct {
	user  *access.User
	local Local
}

// SeesTask reports whether u sees a task, and with it the task's container. The service decides, as long as it
// exists: a task keeps the labels that the service had when the task was created.
func SeesTask(u *access.User, local Local, t *swarmv1.Task) bool {
	if u.SeesAll() {
		return true
	}
	if labels, exists := local.ServiceLabels(t.GetServiceId()); exists {
		return u.Sees(labels)
	}
	return u.Sees(t.GetServiceAnnotations().GetLabels())
}

func (v view) visibleService(s *swarmv1.Service) *swarmv1.Service {
	if !v.user.Sees(s.GetSpec().GetAnnotations().GetLabels()) {
		return nil
	}
	return access.VisibleService(v.user, s)
}

func (v view) visibleTask(t *swarmv1.Task) *swarmv1.Task {
	if !SeesTask(v.user, v.local, t) {
		return nil
	}
	return access.VisibleTask(v.user, t)
}

func (v view) visibleNetwork(n *swarmv1.Network) *swarmv1.Network {
	if !v.user.SeesNetwork(n.GetSpec()) {
		return nil
	}
	return n
}

func (v view) visibleSecret(s *swarmv1.Secret) *swarmv1.Secret {
	if !v.user.SeesContent(s.GetSpec().GetAnnotations().GetLabels()) {
		return nil
	}
	return s
}

func (v view) visibleConfig(c *swarmv1.Config) *swarmv1.Config {
	if !v.user.SeesContent(c.GetSpec().GetAnnotations().GetLabels()) {
		return nil
	}
	return c
}

func (v view) visibleNode(n *swarmv1.Node) *swarmv1.Node {
	shown := &swarmv1.Node{
		Id: n.GetId(), Meta: n.GetMeta(), Spec: n.GetSpec(), Description: n.GetDescription(), Status: n.GetStatus(),
		ManagerStatus: n.GetManagerStatus(), Role: n.GetRole(),
	}
	for _, a := range n.GetAttachments() {
		if v.user.SeesNetwork(a.GetNetwork().GetSpec()) {
			shown.Attachments = append(shown.Attachments, a)
		}
	}
	return shown
}

// visibleCluster keeps what docker info shows, without tokens, keys, external CAs and the options of log drivers.
func (view) visibleCluster(c *swarmv1.Cluster) *swarmv1.Cluster {
	spec := c.GetSpec()
	return &swarmv1.Cluster{
		Id: c.GetId(), Meta: c.GetMeta(), RootCa: &swarmv1.RootCA{CaCert: c.GetRootCa().GetCaCert()},
		DefaultAddressPool: c.GetDefaultAddressPool(), SubnetSize: c.GetSubnetSize(), VXLANUDPPort: c.GetVXLANUDPPort(),
		Spec: &swarmv1.ClusterSpec{
			Annotations: spec.GetAnnotations(), Orchestration: spec.GetOrchestration(), Raft: spec.GetRaft(),
			Dispatcher: spec.GetDispatcher(), EncryptionConfig: spec.GetEncryptionConfig(),
			CaConfig: &swarmv1.CAConfig{
				NodeCertExpiry: spec.GetCaConfig().GetNodeCertExpiry(), ForceRotate: spec.GetCaConfig().GetForceRotate(),
			},
		},
	}
}
