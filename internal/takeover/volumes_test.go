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
	if got := describeVolumes([]api.Service{web}); got != "" {
		t.Errorf("replicas that share a name: got %q", got)
	}
	cache.Spec.Labels = map[string]string{"skep.volume-policy": "leave"}
	cache.Spec.UpdateConfig = &api.UpdateConfig{Order: "start-first"}
	got := describeVolumes([]api.Service{service("queue", 3, "q{{.Task.Slot}}"), web, cache, service("db", 1, "data")})
	const want = `If the node with its volume fails, Docker starts a replica elsewhere with an empty volume.
Under skep, the replicas of these services wait for that node:
  db                                       volume data
  queue                                    volume q1, and one for each other replica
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
