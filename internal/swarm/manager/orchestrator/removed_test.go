package orchestrator

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestRemovedDependency_namesWhatTheStoreLacks(t *testing.T) {
	container := &swarmv1.ContainerSpec{
		Secrets: []*swarmv1.SecretReference{{SecretId: "s", SecretName: "key"}},
		Configs: []*swarmv1.ConfigReference{{ConfigId: "c", ConfigName: "app.conf"}},
	}
	spec := &swarmv1.ServiceSpec{Task: &swarmv1.TaskSpec{
		Runtime:  &swarmv1.TaskSpec_Container{Container: container},
		Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "n"}},
	}}
	s := storetest.New(t)
	for _, step := range []struct {
		want string
		add  store.Object
	}{
		{"network n", &swarmv1.Network{Id: "n"}},
		{"secret key", &swarmv1.Secret{Id: "s"}},
		{"config app.conf", &swarmv1.Config{Id: "c"}},
	} {
		if got := removedDependency(s.View(), spec); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
		if err := s.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(step.add) }); err != nil {
			t.Fatal(err)
		}
	}
	if got := removedDependency(s.View(), spec); got != "" {
		t.Errorf("got %q although nothing is missing", got)
	}
}
