package manager

import (
	"context"
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/issuer"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Founding has the first objects of a new swarm.
type Founding struct {
	Cluster      *swarmv1.Cluster
	Availability swarmv1.NodeSpec_Availability // of this manager's node
}

// NewCluster returns the cluster object of a new swarm, with join tokens and, if the spec enables
// autolock, an unlock key. Missing fields of the spec get defaults.
func NewCluster(id string, root *ca.Root, spec *swarmv1.ClusterSpec) (*swarmv1.Cluster, error) {
	return issuer.FirstCluster(id, root, spec)
}

// bootstrap stores the first objects of a new swarm in one transaction.
func (m *Manager) bootstrap(ctx context.Context, f *Founding) error {
	node := NewNode(m.cfg.Identity.Subject().NodeID, f.Cluster, f.Availability)
	first := []store.Object{f.Cluster, node, control.IngressNetwork()}
	err := m.store.Update(ctx, func(tx *store.Tx) error {
		for _, o := range first {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("store the new swarm: %w", err)
	}
	return nil
}

// NewNode returns the node object of a manager, for a swarm that doesn't have one.
func NewNode(id string, cluster *swarmv1.Cluster, availability swarmv1.NodeSpec_Availability) *swarmv1.Node {
	return &swarmv1.Node{
		Id:   id,
		Role: swarmv1.NodeRole_MANAGER,
		Spec: &swarmv1.NodeSpec{
			DesiredRole:  swarmv1.NodeRole_MANAGER,
			Membership:   swarmv1.NodeSpec_ACCEPTED,
			Availability: availability,
		},
		Certificate: &swarmv1.Certificate{
			Role: swarmv1.NodeRole_MANAGER, Cn: id,
			Status: &swarmv1.IssuanceStatus{State: swarmv1.IssuanceStatus_ISSUED},
		},
		VXLANUDPPort: cluster.GetVXLANUDPPort(),
	}
}

// ensureOwnNode creates this leader's node object if it is missing, as it is after the restore of a
// backup.
func (m *Manager) ensureOwnNode(ctx context.Context) error {
	me := m.cfg.Identity.Subject()
	cluster := m.store.View().Clusters.Get(me.ClusterID)
	if cluster == nil || m.store.View().Nodes.Get(me.NodeID) != nil {
		return nil
	}
	return m.store.Update(ctx, func(tx *store.Tx) error { return tx.Create(NewNode(me.NodeID, cluster, swarmv1.NodeSpec_ACTIVE)) })
}
