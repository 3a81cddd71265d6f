package control_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Managers up to release 0.4.0 write private records like any other secret.
func TestPrivateRecord_acceptsUnmarkedWritesOnlyFromAnOlderManager(t *testing.T) {
	manager := func(id string, can extension.Capabilities) *swarmv1.Node {
		engine := &swarmv1.EngineDescription{Plugins: can.Plugins()}
		return &swarmv1.Node{Id: id, Role: swarmv1.NodeRole_MANAGER, Description: &swarmv1.NodeDescription{Engine: engine}}
	}
	spec := func(name string) *swarmv1.SecretSpec {
		return &swarmv1.SecretSpec{Annotations: called(resource.PrivatePrefix + name), Data: []byte("{}")}
	}
	for name, c := range map[string]struct {
		caller     rpc.Caller
		isAccepted bool
	}{
		"older manager":   {rpc.Caller{NodeID: "older", ForwardedBy: "older"}, true},
		"current manager": {rpc.Caller{NodeID: "current", ForwardedBy: "current"}, false},
		"own socket":      {rpc.Caller{NodeID: "older", Local: true}, false}, // its description predates its upgrade
	} {
		t.Run(name, func(t *testing.T) {
			s := newSwarm(t,
				manager("older", extension.Capabilities{Skep: true}),
				manager("current", extension.Capabilities{Skep: true, PrivateRecords: true}),
				&swarmv1.Secret{Id: "notify", Spec: spec("notify")})
			ctx := rpc.WithCaller(t.Context(), c.caller)
			_, err := s.CreateSecret(ctx, &swarmv1.CreateSecretRequest{Spec: spec("snapshot")})
			if (err == nil) != c.isAccepted {
				t.Errorf("create: %v", err)
			}
			version := s.store.View().Secrets.Get("notify").GetMeta().GetVersion()
			_, err = s.UpdateSecret(ctx, &swarmv1.UpdateSecretRequest{SecretId: "notify", SecretVersion: version, Spec: spec("notify")})
			if (err == nil) != c.isAccepted {
				t.Errorf("update: %v", err)
			}
			if _, err := s.RemoveSecret(ctx, &swarmv1.RemoveSecretRequest{SecretId: "notify"}); err == nil {
				t.Error("the record was removed")
			}
		})
	}
}
