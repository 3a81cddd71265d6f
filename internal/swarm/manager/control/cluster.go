package control

import (
	"context"
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func (s *Server) GetCluster(ctx context.Context, req *swarmv1.GetClusterRequest) (*swarmv1.GetClusterResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	cluster, err := get(view.Clusters, "cluster", req.GetClusterId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetClusterResponse{Cluster: withoutKeys(cluster)}, nil
}

func (s *Server) ListClusters(ctx context.Context, req *swarmv1.ListClustersRequest) (*swarmv1.ListClustersResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	clusters := list(view.Clusters, f, func(c *swarmv1.Cluster) bool {
		return matches(f, c.GetId(), c.GetSpec().GetAnnotations())
	})
	for i := range clusters {
		clusters[i] = withoutKeys(clusters[i])
	}
	return &swarmv1.ListClustersResponse{Clusters: clusters}, nil
}

// UpdateCluster replaces the cluster's spec, rotates keys on request, and starts the changes of the
// certificate authority that the spec asks for.
func (s *Server) UpdateCluster(ctx context.Context, req *swarmv1.UpdateClusterRequest) (*swarmv1.UpdateClusterResponse, error) {
	if err := validate.ClusterUpdate(req.GetSpec()); err != nil {
		return nil, err
	}
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	old, err := getCurrent(view.Clusters, "cluster", req.GetClusterId(), req.GetClusterVersion())
	if err != nil {
		return nil, err
	}
	err = validate.Labels(skeplabel.OnSwarm, old.GetSpec().GetAnnotations(), req.GetSpec().GetAnnotations())
	if err != nil {
		return nil, err
	}
	// Keys and certificates are created before the transaction, because an external authority may
	// be slow. If the cluster has changed by then, the transaction fails as out of sequence.
	cluster := store.Copy(old)
	cluster.Spec = proto.CloneOf(req.GetSpec())
	cluster.BlacklistedCertificates = withoutExpired(old.GetBlacklistedCertificates(), time.Now())
	cluster.UnlockKeys = newUnlockKeys(old, cluster.GetSpec(), req.GetRotation().GetManagerUnlockKey())
	if cluster.RootCa, err = s.nextRoot(ctx, old, cluster.GetSpec()); err != nil {
		return nil, s.toStatus(err)
	}
	cluster.RootCa = s.rotateTokens(cluster.GetRootCa(), req.GetRotation())
	removeSigner(cluster.GetSpec())

	if err := s.update(ctx, func(tx *store.Tx) error { return replace(tx, old, cluster) }); err != nil {
		return nil, err
	}
	return &swarmv1.UpdateClusterResponse{Cluster: withoutKeys(cluster)}, nil
}

func (s *Server) rotateTokens(root *swarmv1.RootCA, rotation *swarmv1.KeyRotation) *swarmv1.RootCA {
	if !rotation.GetWorkerJoinToken() && !rotation.GetManagerJoinToken() {
		return root
	}
	tokens := &swarmv1.JoinTokens{Worker: root.GetJoinTokens().GetWorker(), Manager: root.GetJoinTokens().GetManager()}
	if rotation.GetWorkerJoinToken() {
		tokens.Worker = s.newToken(root.GetCaCert())
	}
	if rotation.GetManagerJoinToken() {
		tokens.Manager = s.newToken(root.GetCaCert())
	}
	root = swarmv1.Shallow(root)
	root.JoinTokens = tokens
	return root
}

// newUnlockKeys returns the keys that managers ask for when they start; none unless autolock is on.
func newUnlockKeys(old *swarmv1.Cluster, spec *swarmv1.ClusterSpec, rotate bool) []*swarmv1.EncryptionKey {
	if !spec.GetEncryptionConfig().GetAutoLockManagers() {
		return nil
	}
	if len(old.GetUnlockKeys()) > 0 && !rotate {
		return old.GetUnlockKeys()
	}
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails: crypto/rand ends the process instead
	return []*swarmv1.EncryptionKey{{Subsystem: "swarm-manager", Key: key}}
}

// removeSigner removes the signing certificate and key from a spec. By then they are part of the
// root CA, and clients that update the spec next do not have them.
func removeSigner(spec *swarmv1.ClusterSpec) {
	if ca := spec.GetCaConfig(); ca != nil {
		ca.SigningCaCert, ca.SigningCaKey = nil, nil
	}
}

// withoutKeys returns the cluster as administrators may see it: without the keys of the authority,
// of locked managers and of networks, and with defaults filled in.
func withoutKeys(cluster *swarmv1.Cluster) *swarmv1.Cluster {
	cluster = store.Copy(cluster)
	cluster.NetworkBootstrapKeys = nil
	cluster.UnlockKeys = nil
	if root := cluster.GetRootCa(); root != nil {
		root = swarmv1.Shallow(root)
		root.CaKey = nil
		if root.GetRootRotation() != nil {
			root.RootRotation = swarmv1.Shallow(root.GetRootRotation())
			root.RootRotation.CaKey = nil
		}
		cluster.RootCa = root
	}
	if ca := cluster.GetSpec().GetCaConfig(); len(ca.GetSigningCaCert()) > 0 || len(ca.GetSigningCaKey()) > 0 {
		cluster.Spec = proto.CloneOf(cluster.GetSpec())
		removeSigner(cluster.GetSpec())
	}
	if len(cluster.GetDefaultAddressPool()) == 0 {
		cluster.DefaultAddressPool = []string{"10.0.0.0/8"}
	}
	if cluster.GetSubnetSize() == 0 {
		cluster.SubnetSize = 24
	}
	if cluster.GetVXLANUDPPort() == 0 {
		cluster.VXLANUDPPort = 4789
	}
	return cluster
}
