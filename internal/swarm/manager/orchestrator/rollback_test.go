package orchestrator

import (
	"errors"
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

func TestRollbackObstacle_namesTheServiceThatHasTakenAPort(t *testing.T) {
	publishing := func(name string, port uint32) *swarmv1.ServiceSpec {
		return &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: name},
			Endpoint:    &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: port}}},
		}
	}
	for port, want := range map[uint32]string{8080: "service other publishes port 8080 now", 9090: ""} {
		web := &swarmv1.Service{Id: "web", Spec: publishing("web", 8081), PreviousSpec: publishing("web", 8080)}
		s := storetest.New(t)
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			return errors.Join(tx.Create(web), tx.Create(&swarmv1.Service{Id: "other", Spec: publishing("other", port)}))
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := rollbackObstacle(s.View(), web); got != want {
			t.Errorf("beside port %d: got %q, want %q", port, got, want)
		}
	}
}
