package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestConfig_lifeCycle(t *testing.T) {
	s := newSwarm(t)
	spec := &swarmv1.ConfigSpec{Annotations: called("cfg"), Data: []byte("text")}
	created := must[*swarmv1.CreateConfigResponse](t)(s.CreateConfig(t.Context(), &swarmv1.CreateConfigRequest{Spec: spec})).GetConfig()
	_, err := s.CreateConfig(t.Context(), &swarmv1.CreateConfigRequest{Spec: spec})
	wantError(t, err, codes.AlreadyExists, "config cfg already exists")

	updated := must[*swarmv1.UpdateConfigResponse](t)(s.UpdateConfig(t.Context(), &swarmv1.UpdateConfigRequest{
		ConfigId: created.GetId(), ConfigVersion: created.GetMeta().GetVersion(),
		Spec: &swarmv1.ConfigSpec{Annotations: labelled("cfg", map[string]string{"a": "b"})},
	})).GetConfig()
	if string(updated.GetSpec().GetData()) != "text" || updated.GetSpec().GetAnnotations().GetLabels()["a"] != "b" {
		t.Errorf("got %v", updated)
	}

	web := user("web", container(&swarmv1.ContainerSpec{Configs: []*swarmv1.ConfigReference{{ConfigId: created.GetId(), ConfigName: "cfg"}}}))
	s.add(t, web)
	remove := &swarmv1.RemoveConfigRequest{ConfigId: created.GetId()}
	_, err = s.RemoveConfig(t.Context(), remove)
	wantError(t, err, codes.InvalidArgument, "config 'cfg' is in use by the following service: web")
	s.remove(t, web)
	must[*swarmv1.RemoveConfigResponse](t)(s.RemoveConfig(t.Context(), remove))
	_, err = s.GetConfig(t.Context(), &swarmv1.GetConfigRequest{ConfigId: created.GetId()})
	wantError(t, err, codes.NotFound, "config "+created.GetId()+" not found")
}

func createSecret(t testing.TB, s *swarm, name string) *swarmv1.Secret {
	t.Helper()
	return must[*swarmv1.CreateSecretResponse](t)(s.CreateSecret(t.Context(), &swarmv1.CreateSecretRequest{
		Spec: &swarmv1.SecretSpec{Annotations: labelled(name, map[string]string{"k": "v"}), Data: []byte("pw")},
	})).GetSecret()
}

func TestSecret_neverShowsItsData(t *testing.T) {
	s := newSwarm(t)
	created := createSecret(t, s, "sec")
	got := must[*swarmv1.GetSecretResponse](t)(s.GetSecret(t.Context(), &swarmv1.GetSecretRequest{SecretId: created.GetId()})).GetSecret()
	listed := must[*swarmv1.ListSecretsResponse](t)(s.ListSecrets(t.Context(), &swarmv1.ListSecretsRequest{})).GetSecrets()
	updated := must[*swarmv1.UpdateSecretResponse](t)(s.UpdateSecret(t.Context(), &swarmv1.UpdateSecretRequest{
		SecretId: created.GetId(), SecretVersion: created.GetMeta().GetVersion(), Spec: created.GetSpec(),
	})).GetSecret()
	if len(listed) != 1 {
		t.Fatalf("got %d secrets, want 1", len(listed))
	}
	for name, secret := range map[string]*swarmv1.Secret{"created": created, "got": got, "listed": listed[0], "updated": updated} {
		if secret.GetSpec().GetData() != nil || secret.GetSpec().GetAnnotations().GetName() != "sec" {
			t.Errorf("%s: %v", name, secret)
		}
	}
	if stored := s.store.View().Secrets.Get(created.GetId()); string(stored.GetSpec().GetData()) != "pw" {
		t.Error("the data was removed from the stored secret")
	}
}

func TestCreateSecret_rejectsDuplicateNames(t *testing.T) {
	s := newSwarm(t)
	createSecret(t, s, "sec1")
	_, err := s.CreateSecret(t.Context(), &swarmv1.CreateSecretRequest{Spec: &swarmv1.SecretSpec{Annotations: called("sec1"), Data: []byte("x")}})
	wantError(t, err, codes.AlreadyExists, "secret sec1 already exists")
}

func TestUpdateSecret_changesLabelsOfTheCurrentVersion(t *testing.T) {
	s := newSwarm(t)
	created := createSecret(t, s, "sec")
	req := &swarmv1.UpdateSecretRequest{
		SecretId: created.GetId(), SecretVersion: created.GetMeta().GetVersion(),
		Spec: &swarmv1.SecretSpec{Annotations: labelled("sec", map[string]string{"new": "label"})},
	}
	updated := must[*swarmv1.UpdateSecretResponse](t)(s.UpdateSecret(t.Context(), req)).GetSecret()
	if labels := updated.GetSpec().GetAnnotations().GetLabels(); len(labels) != 1 || labels["new"] != "label" {
		t.Errorf("got labels %v", labels)
	}
	_, err := s.UpdateSecret(t.Context(), req)
	wantError(t, err, codes.Aborted, "update out of sequence")

	req.SecretVersion = nil
	_, err = s.UpdateSecret(t.Context(), req)
	wantError(t, err, codes.InvalidArgument, "the version of the secret must be provided")

	req.SecretId = "nope"
	_, err = s.UpdateSecret(t.Context(), req)
	wantError(t, err, codes.NotFound, "secret nope not found")
}

func TestRemoveSecret_failsWhileInUse(t *testing.T) {
	s := newSwarm(t)
	secret := createSecret(t, s, "sec1")
	uses := container(&swarmv1.ContainerSpec{Secrets: []*swarmv1.SecretReference{{SecretId: secret.GetId(), SecretName: "sec1"}}})
	remove := &swarmv1.RemoveSecretRequest{SecretId: secret.GetId()}

	web := user("web", uses)
	s.add(t, web)
	_, err := s.RemoveSecret(t.Context(), remove)
	wantError(t, err, codes.InvalidArgument, "secret 'sec1' is in use by the following service: web")

	api := user("api", uses)
	s.add(t, api)
	_, err = s.RemoveSecret(t.Context(), remove)
	wantError(t, err, codes.InvalidArgument, "secret 'sec1' is in use by the following services: api, web")

	s.remove(t, web, api)
	must[*swarmv1.RemoveSecretResponse](t)(s.RemoveSecret(t.Context(), remove))
	_, err = s.RemoveSecret(t.Context(), remove)
	wantError(t, err, codes.NotFound, "secret "+secret.GetId()+" not found")
}

func TestListSecrets_omitsInternalSecrets(t *testing.T) {
	s := newSwarm(t, &swarmv1.Secret{Id: "own", Internal: true, Spec: &swarmv1.SecretSpec{Annotations: called("own")}})
	if listed := must[*swarmv1.ListSecretsResponse](t)(s.ListSecrets(t.Context(), &swarmv1.ListSecretsRequest{})); len(listed.GetSecrets()) != 0 {
		t.Errorf("got %v", listed)
	}
}
