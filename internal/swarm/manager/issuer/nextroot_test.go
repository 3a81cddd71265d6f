package issuer_test

import (
	"bytes"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/issuer"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

func TestNextRoot_isUnchangedWithoutARequest(t *testing.T) {
	s := newSwarm(t)
	if root := must(s.nextRoot(&swarmv1.CAConfig{NodeCertExpiry: durationpb.New(1e15)}))(t); root != s.cluster().GetRootCa() {
		t.Errorf("the root was changed to %v", root)
	}
}

func (s *swarm) nextRoot(config *swarmv1.CAConfig) (*swarmv1.RootCA, error) {
	return issuer.NextRoot(s.t.Context(), s.cluster(), &swarmv1.ClusterSpec{CaConfig: config}, s.identity)
}

func TestNextRoot_startsARotation(t *testing.T) {
	s := newSwarm(t)
	mine, other := must(ca.CreateRoot())(t), must(ca.CreateRoot())(t)
	root := must(s.nextRoot(&swarmv1.CAConfig{SigningCaCert: mine.Bundle(), SigningCaKey: mine.Key()}))(t)
	next := root.GetRootRotation()
	if !bytes.Equal(next.GetCaCert(), mine.Bundle()) || !bytes.Equal(next.GetCaKey(), mine.Key()) || !bytes.Equal(root.GetCaCert(), s.root.Bundle()) {
		t.Fatalf("got %v", root)
	}
	if _, err := ca.Verify(next.GetCrossSignedCaCert(), s.root.Bundle()); err != nil {
		t.Errorf("the new root is not cross-signed by the old one: %v", err)
	}
	s.changeCluster(func(c *swarmv1.Cluster) { c.RootCa = root })

	// During a rotation, the same update has no effect, and the rotation can be redirected or
	// canceled.
	if again := must(s.nextRoot(&swarmv1.CAConfig{SigningCaCert: append(mine.Bundle(), '\n'), SigningCaKey: mine.Key()}))(t); !bytes.Equal(again.GetRootRotation().GetCrossSignedCaCert(), next.GetCrossSignedCaCert()) {
		t.Error("the same update started another rotation")
	}
	if elsewhere := must(s.nextRoot(&swarmv1.CAConfig{SigningCaCert: other.Bundle(), SigningCaKey: other.Key()}))(t); !bytes.Equal(elsewhere.GetRootRotation().GetCaCert(), other.Bundle()) {
		t.Error("the rotation still has the previous target")
	}
	if back := must(s.nextRoot(&swarmv1.CAConfig{SigningCaCert: s.root.Bundle(), SigningCaKey: s.root.Key()}))(t); back.GetRootRotation() != nil {
		t.Error("a return to the current root didn't cancel the rotation")
	}
}

func TestNextRoot_rejectsInvalidUpdates(t *testing.T) {
	s := newSwarm(t)
	mine, other := must(ca.CreateRoot())(t), must(ca.CreateRoot())(t)
	leaf, leafKey := s.identity.Chain(), []byte(nil)
	for name, config := range map[string]*swarmv1.CAConfig{
		"a key alone":              {SigningCaKey: mine.Key()},
		"another one's key":        {SigningCaCert: mine.Bundle(), SigningCaKey: other.Key()},
		"two certificates":         {SigningCaCert: append(mine.Bundle(), other.Bundle()...), SigningCaKey: mine.Key()},
		"a node's certificate":     {SigningCaCert: leaf, SigningCaKey: leafKey},
		"no certificate":           {SigningCaCert: []byte("text"), SigningCaKey: mine.Key()},
		"no one to sign":           {SigningCaCert: mine.Bundle()},
		"an external CA in vain":   {SigningCaCert: mine.Bundle(), ExternalCas: []*swarmv1.ExternalCA{{Url: "https://127.0.0.1:1/sign", CaCert: mine.Bundle()}}},
		"an external CA in clear":  {SigningCaCert: mine.Bundle(), ExternalCas: []*swarmv1.ExternalCA{{Url: "http://127.0.0.1/sign", CaCert: mine.Bundle()}}},
		"one for another root":     {SigningCaCert: mine.Bundle(), ExternalCas: []*swarmv1.ExternalCA{{Url: "https://127.0.0.1:1/sign"}}},
		"a forced key without any": {SigningCaKey: mine.Key(), ForceRotate: 3},
	} {
		if _, err := s.nextRoot(config); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFirstCluster_hasWhatEngineUsersExpect(t *testing.T) {
	root := must(ca.CreateRoot())(t)
	c := must(issuer.FirstCluster("id", root, &swarmv1.ClusterSpec{
		EncryptionConfig: &swarmv1.EncryptionConfig{AutoLockManagers: true},
		Raft:             &swarmv1.RaftConfig{SnapshotInterval: 7},
	}))(t)
	spec := c.GetSpec()
	if spec.GetAnnotations().GetName() != "default" || spec.GetOrchestration().GetTaskHistoryRetentionLimit() != 5 ||
		spec.GetRaft().GetSnapshotInterval() != 7 || spec.GetRaft().GetLogEntriesForSlowFollowers() != 500 ||
		spec.GetCaConfig().GetNodeCertExpiry().AsDuration() != ca.DefaultValidity {
		t.Errorf("got %v", spec)
	}
	if len(c.GetUnlockKeys()) != 1 || len(c.GetUnlockKeys()[0].GetKey()) != 32 {
		t.Errorf("got %d unlock keys, want one with 32 bytes", len(c.GetUnlockKeys()))
	}
	for _, token := range []string{c.GetRootCa().GetJoinTokens().GetWorker(), c.GetRootCa().GetJoinTokens().GetManager()} {
		if err := must(ca.ParseToken(token))(t).Verify(root.Bundle()); err != nil {
			t.Error(err)
		}
	}
	if _, err := issuer.FirstCluster("id", root, &swarmv1.ClusterSpec{CaConfig: &swarmv1.CAConfig{ExternalCas: []*swarmv1.ExternalCA{{}}}}); err == nil {
		t.Error("FirstCluster succeeded without a CA that can sign")
	}
}
