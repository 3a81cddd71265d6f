package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestRestoreFromDocker_refusesASwarmWhoseCAKeyIsElsewhere(t *testing.T) {
	from, err := readDocker("dockerstate/testdata/28", "")
	if err != nil {
		t.Fatal(err)
	}
	from.State.GetStore().GetClusters()[0].GetRootCa().CaKey = nil
	dir := filepath.Join(t.TempDir(), "state")
	if _, err := (RestoreRequest{Dir: dir}).createFrom(from); err == nil || !strings.Contains(err.Error(), "--force-new-cluster") {
		t.Errorf("got error %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, settingsFile)); err == nil {
		t.Error("a state directory is left")
	}
}

func TestRestoreFromDocker_refusesASwarmWithSecretDrivers(t *testing.T) {
	from, err := readDocker("dockerstate/testdata/28", "")
	if err != nil {
		t.Fatal(err)
	}
	objects := from.State.GetStore()
	objects.Secrets = append(objects.Secrets, &swarmv1.Secret{Id: "s", Spec: &swarmv1.SecretSpec{
		Annotations: &swarmv1.Annotations{Name: "pass"}, Driver: &swarmv1.Driver{Name: "vault"},
	}})
	dir := filepath.Join(t.TempDir(), "state")
	_, err = (RestoreRequest{Dir: dir}).createFrom(from)
	if err == nil || !strings.Contains(err.Error(), "pass (vault)") {
		t.Errorf("got error %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, settingsFile)); err == nil {
		t.Error("a state directory is left")
	}
}
