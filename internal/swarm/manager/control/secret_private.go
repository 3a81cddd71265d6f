package control

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// secretGetter returns the secret with an ID, or nil.
type secretGetter interface {
	Get(id string) *swarmv1.Secret
}

// publicSecrets is the table of secrets without skep's private records. Each ID in a request must be looked up here, so
// that no client can read, change, remove or mount such a record.
type publicSecrets struct{ view *store.View }

// Get implements secretGetter.
func (p publicSecrets) Get(id string) *swarmv1.Secret {
	secret := p.view.Secrets.Get(id)
	if resource.IsPrivate(secret.GetSpec()) {
		return nil
	}
	return secret
}

// secretWrite is a request that creates or updates a secret.
type secretWrite interface {
	GetPrivateRecord() bool
}

// isOwnWrite reports whether a request may be from resource.ReplacePrivate. Managers of earlier releases do not mark
// those requests, so all that such a manager forwards count until it is upgraded.
func (s *Server) isOwnWrite(ctx context.Context, req secretWrite) bool {
	if req.GetPrivateRecord() {
		return true
	}
	caller := rpc.CallerFrom(ctx)
	if caller.ForwardedBy == "" || caller.ForwardedBy != caller.NodeID {
		return false
	}
	can := extension.CapabilitiesOf(s.store.View().Nodes.Get(caller.NodeID).GetDescription())
	return can.Skep && !can.PrivateRecords
}
