package reschedule

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/skep/skep/internal/multiengine/state"
)

// FailedMoves returns a warning for each container that this manager has last failed to move, for at
// most maxNamed of them.
func (s *Rescheduler) FailedMoves() (warnings []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.retry {
		if r.err != nil {
			warnings = append(warnings,
				fmt.Sprintf("Container %s cannot move from its failed node; retrying: %.500v", r.name, r.err))
		}
	}
	slices.Sort(warnings)
	return warnings[:min(len(warnings), maxNamed)]
}

// maxNamed is how many containers a warning names.
const maxNamed = 20

// Unrecorded returns a warning for each node of a swarm with containers that ask to be rescheduled
// but have no record: those that were created on the node's own engine, or by an older release.
func (s *Rescheduler) Unrecorded() (warnings []string) {
	var asking []*state.Container
	s.cluster.EachContainer(func(found *state.Container) bool {
		if state.IsRescheduled(found.Labels) && !state.IsSuperseded(found.Container) {
			asking = append(asking, found)
		}
		return true
	})
	byNode := map[string][]string{}
	for _, found := range asking {
		if !s.isRecorded(found) {
			byNode[found.Engine.Name()] = append(byNode[found.Engine.Name()], found.Name())
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		names := slices.Sorted(slices.Values(byNode[node]))
		list := fmt.Sprintf("%.200q", names[:min(len(names), maxNamed)])
		if len(names) > maxNamed {
			list += " and " + strconv.Itoa(len(names)-maxNamed) + " more"
		}
		warnings = append(warnings, "These containers will not move when node "+node+" fails, "+
			"because no manager has recorded them: "+list+". "+
			"Remove them, and run them again on a manager with -e reschedule:on-node-failure")
	}
	return warnings
}
