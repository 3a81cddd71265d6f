package control

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/resource"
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
