package takeover

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	api "github.com/moby/moby/api/types/swarm"
)

func TestDescribeVolumes_namesTheServicesThatBehaveDifferently(t *testing.T) {
	service := func(name string, replicas uint64, volume string) api.Service {
		return api.Service{Spec: api.ServiceSpec{
			Annotations: api.Annotations{Name: name},
			Mode:        api.ServiceMode{Replicated: &api.ReplicatedService{Replicas: &replicas}},
			TaskTemplate: api.TaskSpec{ContainerSpec: &api.ContainerSpec{
				Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume, Target: "/data"}},
			}},
		}}
	}
	web, cache := service("web", 3, "uploads"), service("cache", 1, "pages")
	reader := service("backup", 1, "data")
	reader.Spec.TaskTemplate.ContainerSpec.Mounts[0].ReadOnly = true
	if got := describeVolumes([]api.Service{reader}); !strings.Contains(got, "backup") {
		t.Errorf("a reader: got %q", got)
	}
	reader.Spec.Mode = api.ServiceMode{Global: &api.GlobalService{}}
	if got := describeVolumes([]api.Service{reader}); got != "" {
		t.Errorf("a global service: got %q", got)
	}
	cache.Spec.Labels = map[string]string{"skep.volume-policy": "leave"}
	cache.Spec.UpdateConfig = &api.UpdateConfig{Order: "start-first"}
	got := describeVolumes([]api.Service{service("queue", 3, "q{{.Task.Slot}}"), web, cache, service("db", 1, "data")})
	const want = `If the node with its volume fails, Docker starts a replica elsewhere with an empty volume.
Under skep, the replicas of these services wait for that node:
  db                                       volume data
  queue                                    volume q1, and one for each other replica
  web                                      volume uploads, only the first replica
To let one start without its data: docker service update --label-add skep.volume-policy=leave SERVICE
For all of them, start skep daemon on the managers with --volume-policy leave.
These services have the order start-first. skep stops their old task first, so that two tasks
never write to one volume:
  cache                                    volume pages
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := describeVolumes([]api.Service{service("db", 0, "data")}); !strings.Contains(got, "skep volume use") {
		t.Errorf("a service without replicas: got %q", got)
	}
}
