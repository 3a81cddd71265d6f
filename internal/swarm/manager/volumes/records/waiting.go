package records

import (
	"iter"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Waiting yields the tasks that wait for the data of a volume. It reads only the tasks of services with
// local volumes.
func Waiting(v *store.View) iter.Seq[*swarmv1.Task] {
	return func(yield func(*swarmv1.Task) bool) {
		for s := range v.Services.All() {
			if !MayUseVolumes(s) {
				continue
			}
			for t := range v.Tasks.ByService(s.GetId()) {
				if Waits(t) && !yield(t) {
					return
				}
			}
		}
	}
}

// Waits reports whether a task should run, and waits for the data of a volume.
func Waits(t *swarmv1.Task) bool { return tasks.Wanted(t) && extension.LacksVolume(t.GetStatus()) }
