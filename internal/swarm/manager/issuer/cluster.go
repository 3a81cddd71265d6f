package issuer

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	clusterName = "default" // the only valid name
	managerKeys = "swarm-manager"
)

// FirstCluster returns the cluster object of a new swarm, with its root certificate, join tokens
// and, if autolock is enabled, an unlock key. Missing fields of the spec get defaults. The
// heartbeat period stays unset: the dispatcher adapts it.
func FirstCluster(clusterID string, root *ca.Root, spec *swarmv1.ClusterSpec) (*swarmv1.Cluster, error) {
	if len(spec.GetCaConfig().GetExternalCas()) > 0 {
		return nil, errors.New("a new swarm creates its own root certificate, whose key no external CA has: create the swarm without an external CA, then rotate the root certificate with `docker swarm ca --rotate --ca-cert FILE --external-ca protocol=cfssl,url=URL`")
	}
	if len(spec.GetCaConfig().GetSigningCaCert())+len(spec.GetCaConfig().GetSigningCaKey()) > 0 {
		return nil, errors.New("a new swarm creates its own root certificate: create the swarm without these options, then rotate the root certificate with `docker swarm ca --rotate --ca-cert FILE --ca-key FILE`")
	}
	full := withDefaults(spec)
	if name := full.GetAnnotations().GetName(); !strings.EqualFold(name, clusterName) {
		return nil, fmt.Errorf("swarm spec must be named %q", clusterName)
	}
	cluster := &swarmv1.Cluster{
		Id: clusterID, Spec: full,
		RootCa: &swarmv1.RootCA{
			CaCert: root.Bundle(), CaKey: root.Key(), CaCertHash: root.Digest(), JoinTokens: newTokens(root.Bundle()),
			LastForcedRotation: full.GetCaConfig().GetForceRotate(),
		},
	}
	if full.GetEncryptionConfig().GetAutoLockManagers() {
		cluster.UnlockKeys = []*swarmv1.EncryptionKey{{Subsystem: managerKeys, Key: ca.NewUnlockKey()}}
	}
	return cluster, nil
}

func newTokens(bundle []byte) *swarmv1.JoinTokens {
	return &swarmv1.JoinTokens{Worker: ca.NewToken(bundle), Manager: ca.NewToken(bundle)}
}

// withDefaults merges spec into the defaults, field by field.
func withDefaults(spec *swarmv1.ClusterSpec) *swarmv1.ClusterSpec {
	full := &swarmv1.ClusterSpec{
		Annotations:   &swarmv1.Annotations{Name: clusterName},
		Orchestration: &swarmv1.OrchestrationConfig{TaskHistoryRetentionLimit: 5},
		Raft: &swarmv1.RaftConfig{
			SnapshotInterval: 10000, LogEntriesForSlowFollowers: 500, HeartbeatTick: 1, ElectionTick: 10,
		},
		Dispatcher:       &swarmv1.DispatcherConfig{},
		CaConfig:         &swarmv1.CAConfig{NodeCertExpiry: durationpb.New(ca.DefaultValidity)},
		TaskDefaults:     &swarmv1.TaskDefaults{},
		EncryptionConfig: &swarmv1.EncryptionConfig{},
	}
	if spec == nil {
		return full
	}
	// Merge ignores zero values in spec, which proto3 can't distinguish from unset ones.
	proto.Merge(full, spec)
	return full
}
