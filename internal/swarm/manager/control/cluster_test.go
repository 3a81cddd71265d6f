package control_test

import (
	"bytes"
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
)

// clusterWithKeys returns a cluster with every kind of key; each contains the word "hidden".
func clusterWithKeys() *swarmv1.Cluster {
	key := []byte("hidden")
	return &swarmv1.Cluster{
		Id: "cluster",
		Spec: &swarmv1.ClusterSpec{
			Annotations: called("default"),
			CaConfig:    &swarmv1.CAConfig{SigningCaCert: []byte("cert"), SigningCaKey: key, ForceRotate: 3},
		},
		RootCa: &swarmv1.RootCA{
			CaKey: key, CaCert: []byte("root"),
			JoinTokens:   &swarmv1.JoinTokens{Worker: "worker-token", Manager: "manager-token"},
			RootRotation: &swarmv1.RootRotation{CaKey: key, CaCert: []byte("next root")},
		},
		NetworkBootstrapKeys: []*swarmv1.EncryptionKey{{Key: key}},
		UnlockKeys:           []*swarmv1.EncryptionKey{{Key: key}},
	}
}

func (s *swarm) updateCluster(t testing.TB, spec *swarmv1.ClusterSpec, rotation *swarmv1.KeyRotation) (*swarmv1.Cluster, error) {
	t.Helper()
	current := s.store.View().Clusters.Get("cluster")
	answer, err := s.UpdateCluster(t.Context(), &swarmv1.UpdateClusterRequest{
		ClusterId: "cluster", ClusterVersion: current.GetMeta().GetVersion(), Spec: spec, Rotation: rotation,
	})
	return answer.GetCluster(), err
}

func TestCluster_neverShowsKeys(t *testing.T) {
	s := newSwarm(t, clusterWithKeys())
	got := must[*swarmv1.GetClusterResponse](t)(s.GetCluster(t.Context(), &swarmv1.GetClusterRequest{ClusterId: "cluster"}))
	listed := must[*swarmv1.ListClustersResponse](t)(s.ListClusters(t.Context(), &swarmv1.ListClustersRequest{}))
	updated, err := s.updateCluster(t, got.GetCluster().GetSpec(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, answer := range map[string]proto.Message{"got": got, "listed": listed, "updated": updated} {
		wire, err := proto.Marshal(answer)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(wire, []byte("hidden")) {
			t.Errorf("%s: the response contains a private key: %v", name, answer)
		}
		if !bytes.Contains(wire, []byte("worker-token")) || !bytes.Contains(wire, []byte("next root")) {
			t.Errorf("%s: the response lacks public fields: %v", name, answer)
		}
	}
	if string(s.store.View().Clusters.Get("cluster").GetRootCa().GetCaKey()) != "hidden" {
		t.Error("the key was removed from the stored cluster")
	}
}

func TestCluster_showsDefaults(t *testing.T) {
	s := newSwarm(t, clusterWithKeys())
	c := must[*swarmv1.GetClusterResponse](t)(s.GetCluster(t.Context(), &swarmv1.GetClusterRequest{ClusterId: "cluster"})).GetCluster()
	if pool := c.GetDefaultAddressPool(); len(pool) != 1 || pool[0] != "10.0.0.0/8" || c.GetSubnetSize() != 24 || c.GetVXLANUDPPort() != 4789 {
		t.Errorf("got %v, %d, %d", pool, c.GetSubnetSize(), c.GetVXLANUDPPort())
	}
}

func TestUpdateCluster_rotatesOnlyTheRequestedTokens(t *testing.T) {
	s := newSwarm(t, clusterWithKeys())
	c, err := s.updateCluster(t, &swarmv1.ClusterSpec{Annotations: called("default")}, &swarmv1.KeyRotation{WorkerJoinToken: true})
	if err != nil {
		t.Fatal(err)
	}
	if tokens := c.GetRootCa().GetJoinTokens(); tokens.GetWorker() != "new-token-of-root" || tokens.GetManager() != "manager-token" {
		t.Errorf("got %v", tokens)
	}
}

func TestUpdateCluster_locksAndUnlocksManagers(t *testing.T) {
	open := clusterWithKeys()
	open.UnlockKeys = nil
	s := newSwarm(t, open)
	key := func(locked bool, rotate bool) string {
		t.Helper()
		spec := &swarmv1.ClusterSpec{Annotations: called("default"), EncryptionConfig: &swarmv1.EncryptionConfig{AutoLockManagers: locked}}
		if _, err := s.updateCluster(t, spec, &swarmv1.KeyRotation{ManagerUnlockKey: rotate}); err != nil {
			t.Fatal(err)
		}
		keys := s.store.View().Clusters.Get("cluster").GetUnlockKeys()
		if len(keys) == 0 {
			return ""
		}
		if len(keys) != 1 || keys[0].GetSubsystem() != "swarm-manager" || len(keys[0].GetKey()) != 32 {
			t.Fatalf("got %v", keys)
		}
		return string(keys[0].GetKey())
	}
	if key(false, true) != "" {
		t.Error("there is an unlock key without autolock")
	}
	first := key(true, false)
	if first == "" || key(true, false) != first {
		t.Error("the unlock key changed without a rotation")
	}
	if second := key(true, true); second == "" || second == first {
		t.Error("the unlock key was not rotated")
	}
	if key(false, false) != "" {
		t.Error("there is still an unlock key after autolock was turned off")
	}
}

func TestUpdateCluster_doesNotStoreTheSignerTwice(t *testing.T) {
	s := newSwarm(t, clusterWithKeys())
	if _, err := s.updateCluster(t, clusterWithKeys().GetSpec(), nil); err != nil {
		t.Fatal(err)
	}
	if ca := s.store.View().Clusters.Get("cluster").GetSpec().GetCaConfig(); ca.GetSigningCaKey() != nil || ca.GetForceRotate() != 3 {
		t.Errorf("got %v", ca)
	}
}

func TestUpdateCluster_failsIfTheClusterChangesMeanwhile(t *testing.T) {
	s := newSwarm(t, clusterWithKeys())
	s.Server = control.New(control.Config{Store: s.store, Raft: s.raft,
		NextRoot: func(_ context.Context, c *swarmv1.Cluster, _ *swarmv1.ClusterSpec) (*swarmv1.RootCA, error) {
			s.remove(t, c)
			s.add(t, clusterWithKeys())
			return c.GetRootCa(), nil
		}})
	_, err := s.updateCluster(t, &swarmv1.ClusterSpec{Annotations: called("default")}, nil)
	wantError(t, err, codes.Aborted, "update out of sequence")
}

func TestUpdateCluster_returnsErrorsOfTheAuthority(t *testing.T) {
	s := newSwarm(t, clusterWithKeys())
	s.Server = control.New(control.Config{Store: s.store, Raft: s.raft,
		NextRoot: func(context.Context, *swarmv1.Cluster, *swarmv1.ClusterSpec) (*swarmv1.RootCA, error) {
			return nil, status.Error(codes.InvalidArgument, "the key does not match")
		}})
	_, err := s.updateCluster(t, &swarmv1.ClusterSpec{Annotations: called("default")}, nil)
	wantError(t, err, codes.InvalidArgument, "the key does not match")
}
