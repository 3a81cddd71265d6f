package swarmapi

import (
	"net/http"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

func listSecrets(c call, w http.ResponseWriter, r *http.Request) error {
	f, err := filtersOf(r, "id", "label", "name", "names")
	if err != nil {
		return err
	}
	all, err := c.control.ListSecrets(c.ctx, &swarmv1.ListSecretsRequest{Filters: &swarmv1.ListSecretsRequest_Filters{
		Names: f.Get("names"), NamePrefixes: f.Get("name"), IdPrefixes: f.Get("id"), Labels: labelFilter(f, "label"),
	}})
	if err != nil {
		return err
	}
	return list(w, all.GetSecrets(), convert.Secret)
}

func createSecret(c call, w http.ResponseWriter, r *http.Request) error {
	var want api.SecretSpec
	if err := managercall.ReadBody(r, &want); err != nil {
		return err
	}
	made, err := c.control.CreateSecret(c.ctx, &swarmv1.CreateSecretRequest{Spec: convert.StoredSecretSpec(want)})
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusCreated, api.SecretCreateResponse{ID: made.GetSecret().GetId()})
}

func findSecret(c call) (*swarmv1.Secret, error) {
	return lookup[*swarmv1.Secret]{
		kind: "secret",
		name: func(o *swarmv1.Secret) string { return o.GetSpec().GetAnnotations().GetName() },
		get: func(id string) (*swarmv1.Secret, error) {
			found, err := c.control.GetSecret(c.ctx, &swarmv1.GetSecretRequest{SecretId: id})
			return found.GetSecret(), err
		},
		list: func(names, prefixes []string) ([]*swarmv1.Secret, error) {
			f := &swarmv1.ListSecretsRequest_Filters{Names: names, IdPrefixes: prefixes}
			all, err := c.control.ListSecrets(c.ctx, &swarmv1.ListSecretsRequest{Filters: f})
			return all.GetSecrets(), err
		},
	}.find(c)
}

func updateSecret(c call, _ http.ResponseWriter, r *http.Request) error {
	var want api.SecretSpec
	if err := managercall.ReadBody(r, &want); err != nil {
		return err
	}
	version, err := versionOf(r, "secret")
	if err != nil {
		return err
	}
	secret, err := findSecret(c)
	if err != nil {
		return err
	}
	_, err = c.control.UpdateSecret(c.ctx, &swarmv1.UpdateSecretRequest{SecretId: secret.GetId(), SecretVersion: version, Spec: convert.StoredSecretSpec(want)})
	return err
}

func removeSecret(c call, w http.ResponseWriter, _ *http.Request) error {
	secret, err := findSecret(c)
	if err != nil {
		return err
	}
	if _, err := c.control.RemoveSecret(c.ctx, &swarmv1.RemoveSecretRequest{SecretId: secret.GetId()}); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
