package drain

import (
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Effects returns a sentence for each task of a node, which says what a drain would do with that task. relocate
// reserves another node for a replica, and reports whether there is one.
func Effects(
	v *store.View, settings localvolume.Settings, nodeID string, keepData bool, relocate func(*swarmv1.Task) bool,
) []string {
	effects := []string{} // clients take null for effects that were not asked for
	// As in the scheduler, the tasks with volumes get their places first.
	withVolumes := slices.DeleteFunc(occupants(v, nodeID), func(t *swarmv1.Task) bool { return !records.HasSite(t) })
	for _, t := range slices.Concat(withVolumes, slices.DeleteFunc(occupants(v, nodeID), records.HasSite)) {
		s := v.Services.Get(t.GetServiceId())
		site := tasksite.SiteOf(v, settings, t)
		data := strings.Join(site.Volumes, ", ")
		switch {
		case tasks.IsGlobal(s):
			effects = append(effects, t.GetServiceAnnotations().GetName()+" is global, and its task stops last")
		case !tasks.Wanted(t), tasks.Occupies(successorOf(v, t)), skeplabel.IsOneOff(s), neverRestarts(s):
			effects = append(effects, nameOf(t)+" stops")
		case site.Required && keepData:
			effects = append(effects, nameOf(t)+" stops, and waits for the node with its data: "+data)
		case !relocate(t):
			effects = append(effects, nameOf(t)+" has to wait, because no other node can take it now")
		case site.Required:
			effects = append(effects, nameOf(t)+" moves only with its data, and is down during the copy: "+data)
		default:
			effects = append(effects, nameOf(t)+" moves to another node"+leftBehind(v, s, t))
		}
	}
	slices.Sort(effects)
	return effects
}

// leftBehind returns the end of a sentence with the local volumes that t writes to, or "". Losses covers directories.
func leftBehind(v *store.View, s *swarmv1.Service, t *swarmv1.Task) (text string) {
	for _, m := range localvolume.MountsOf(s, t) {
		r := records.Get(v, m.Name)
		isShared := r != nil && r.State == localvolume.Shared
		if m.Writes && !isShared && !localvolume.IsDirectory(m.Name) {
			text += ", without its data in " + m.Name
		}
	}
	return text
}

func neverRestarts(s *swarmv1.Service) bool {
	policy := s.GetSpec().GetTask().GetRestart()
	return policy != nil && policy.GetCondition() == swarmv1.RestartPolicy_NONE
}
