package volumecontroller_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// orders returns all permutations of some names.
func orders(names []string) (all [][]string) {
	if len(names) < 2 {
		return [][]string{names}
	}
	for i, first := range names {
		for _, rest := range orders(slices.Delete(slices.Clone(names), i, i+1)) {
			all = append(all, append([]string{first}, rest...))
		}
	}
	return all
}

func needingMemory(spec *swarmv1.ServiceSpec) {
	spec.Task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 1 << 30}}
}

func TestWriters_runWhateverTheOrderOfCreation(t *testing.T) {
	type services = map[string][]option
	for _, c := range []struct {
		name     string
		services services
		// want has the node of each service that must run. All others must say why they wait.
		want map[string]string
	}{
		{"two writers must run apart", services{
			"db":     {mounting("data"), constrained("node.id==n2")},
			"app":    {mounting("files"), constrained("node.id==n3")},
			"backup": {mounting("data:ro", "files:ro")},
		}, map[string]string{"db": "n2", "app": "n3"}},
		{"only one node has room for the writer", services{
			"app": {mounting("files"), needingMemory},
			"web": {mounting("files:ro", "cache")},
		}, map[string]string{"app": "n3", "web": "n3"}},
		{"the reader must run elsewhere", services{
			"app": {mounting("files"), constrained("node.id==n3")},
			"web": {mounting("files:ro"), constrained("node.id==n1")},
		}, map[string]string{"app": "n3"}},
		{"each volume of a writer has a reader elsewhere", services{
			"app":    {mounting("data", "files"), constrained("node.id==n3")},
			"web":    {mounting("files:ro"), constrained("node.id==n1")},
			"backup": {mounting("data:ro"), constrained("node.id==n2")},
		}, map[string]string{"app": "n3"}},
	} {
		names := slices.Sorted(maps.Keys(c.services))
		for _, order := range orders(names) {
			for _, pause := range []time.Duration{0, 3 * time.Second} {
				t.Run(fmt.Sprint(c.name, "/", strings.Join(order, ","), "/", pause), func(t *testing.T) {
					inSwarm(t, func(s *swarm) {
						s.describeAs("n3", func(d *swarmv1.NodeDescription) { d.Resources = &swarmv1.Resources{MemoryBytes: 1 << 30} })
						for _, name := range order {
							s.deploy(name, append(c.services[name], labeled(swarmv1.LabelStack, "shop"))...)
							s.pass(pause)
						}
						s.pass(2 * settleTime)
						for _, name := range names {
							task := s.wanted(name)[0]
							why := task.GetStatus().GetErr()
							if task.GetNodeId() != c.want[name] || !tasks.Running(task) && why == "" {
								s.Errorf("%s is on %q, want %q: %s", name, task.GetNodeId(), c.want[name], why)
							}
						}
					})
				})
			}
		}
	}
}

func TestFirstWriter_takesAlongWhatWasPutIntoItsVolumeAndThenKeepsItsHome(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.deploy("web", mounting("data:ro"), constrained("node.id==n1"))
		s.wantRunning("web", "n1")
		s.fill("n1", "data", "rows")
		s.deploy("db", mounting("data"), constrained("node.id==n2"))
		s.wantRunning("db", "n2")
		s.wantContent("n2", "data", "rows")

		s.describeAs("n3", func(d *swarmv1.NodeDescription) { d.Resources = &swarmv1.Resources{MemoryBytes: 1 << 30} })
		s.remove("db")
		s.pass(time.Second)
		s.deploy("db", mounting("data"), needingMemory)
		s.wantWaiting("db", "make room there")
	})
}
