package control_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestPrivateRecord_refusesWritesThatAreNotMarked(t *testing.T) {
	spec := func(name string) *swarmv1.SecretSpec {
		return &swarmv1.SecretSpec{Annotations: called(resource.PrivatePrefix + name), Data: []byte("{}")}
	}
	s := newSwarm(t, &swarmv1.Secret{Id: "notify", Spec: spec("notify")})
	ctx := rpc.WithCaller(t.Context(), rpc.Caller{NodeID: "manager", ForwardedBy: "manager"})
	if _, err := s.CreateSecret(ctx, &swarmv1.CreateSecretRequest{Spec: spec("snapshot")}); err == nil {
		t.Error("a record was created")
	}
	version := s.store.View().Secrets.Get("notify").GetMeta().GetVersion()
	if _, err := s.UpdateSecret(ctx, &swarmv1.UpdateSecretRequest{SecretId: "notify", SecretVersion: version, Spec: spec("notify")}); err == nil {
		t.Error("the record was updated")
	}
	if _, err := s.RemoveSecret(ctx, &swarmv1.RemoveSecretRequest{SecretId: "notify"}); err == nil {
		t.Error("the record was removed")
	}
}
