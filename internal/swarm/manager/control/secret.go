package control

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/resource"
)

func (s *Server) GetSecret(ctx context.Context, req *swarmv1.GetSecretRequest) (*swarmv1.GetSecretResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	secret, err := get(publicSecrets{view}, "secret", req.GetSecretId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetSecretResponse{Secret: withoutData(secret)}, nil
}

// ListSecrets omits the secrets that the swarm uses internally.
func (s *Server) ListSecrets(ctx context.Context, req *swarmv1.ListSecretsRequest) (*swarmv1.ListSecretsResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	secrets := list(view.Secrets, f, func(s *swarmv1.Secret) bool {
		isInternal := s.GetInternal() || resource.IsPrivate(s.GetSpec())
		return !isInternal && matches(f, s.GetId(), s.GetSpec().GetAnnotations()) && !isHidden(view.Secrets, f, s.GetSpec().GetAnnotations())
	})
	for i := range secrets {
		secrets[i] = withoutData(secrets[i])
	}
	return &swarmv1.ListSecretsResponse{Secrets: secrets}, nil
}

func (s *Server) CreateSecret(ctx context.Context, req *swarmv1.CreateSecretRequest) (*swarmv1.CreateSecretResponse, error) {
	if err := validate.Secret(req.GetSpec()); err != nil {
		return nil, err
	}
	if resource.IsPrivate(req.GetSpec()) && !req.GetPrivateRecord() {
		return nil, invalid("names that begin with %s are reserved for skep; choose another name", resource.PrivatePrefix)
	}
	secret := &swarmv1.Secret{Id: randomid.New(), Spec: proto.CloneOf(req.GetSpec())}
	if err := s.create(ctx, secret, "secret", secret.GetSpec().GetAnnotations().GetName()); err != nil {
		return nil, err
	}
	return &swarmv1.CreateSecretResponse{Secret: withoutData(secret)}, nil
}

// UpdateSecret can change the labels and the data.
func (s *Server) UpdateSecret(ctx context.Context, req *swarmv1.UpdateSecretRequest) (*swarmv1.UpdateSecretResponse, error) {
	this := content{store.KindSecret, req.GetSecretId(), req.GetSpec().GetAnnotations().GetName()}
	var secret *swarmv1.Secret
	err := s.updateContent(ctx, this, req.GetSpec().GetData(), req.GetDropPreviousSpecOf(), func(tx *store.Tx) error {
		var secrets secretGetter = publicSecrets{tx.View}
		if req.GetPrivateRecord() {
			secrets = tx.Secrets
		}
		old, err := getCurrent(secrets, "secret", req.GetSecretId(), req.GetSecretVersion())
		if err != nil {
			return err
		}
		if err := validate.SecretUpdate(old.GetSpec(), req.GetSpec()); err != nil {
			return err
		}
		secret = store.Copy(old)
		secret.Spec = swarmv1.Shallow(old.GetSpec())
		secret.Spec.Annotations = withLabels(old.GetSpec().GetAnnotations(), req.GetSpec().GetAnnotations().GetLabels())
		if data := req.GetSpec().GetData(); len(data) > 0 {
			secret.Spec.Data = bytes.Clone(data)
		}
		if proto.Equal(secret.GetSpec(), old.GetSpec()) { // acceptsStaleTask goes by the time of the last write
			return nil
		}
		return replace(tx, old, secret)
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.UpdateSecretResponse{Secret: withoutData(secret)}, nil
}

func (s *Server) RemoveSecret(ctx context.Context, req *swarmv1.RemoveSecretRequest) (*swarmv1.RemoveSecretResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		secret, err := get(publicSecrets{tx.View}, "secret", req.GetSecretId())
		if err != nil {
			return err
		}
		this := content{store.KindSecret, secret.GetId(), secret.GetSpec().GetAnnotations().GetName()}
		if err := checkUnused("secret", this.name, slices.Values(this.users(tx.View))); err != nil {
			return err
		}
		return cmp.Or(tx.Delete(secret), this.dropFormer(tx))
	})
	return &swarmv1.RemoveSecretResponse{}, err
}

// withoutData returns the secret without its data, which only the tasks that use it may see.
func withoutData(secret *swarmv1.Secret) *swarmv1.Secret {
	secret = store.Copy(secret)
	secret.Spec = swarmv1.Shallow(secret.GetSpec())
	secret.Spec.Data = nil
	return secret
}
