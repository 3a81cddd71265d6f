package plan

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// checkRenamed refuses a new service that would write to the data of one which has left the files and still runs. That
// is how a renamed database looks, and two of them would damage their files. It also warns of data without a name.
func (p *planner) checkRenamed(leftover swarm.Service) {
	for _, name := range slices.Sorted(maps.Keys(p.have.Volumes)) {
		if v := p.have.Volumes[name]; v.Target != "" && slices.Contains(v.Services, leftover.Spec.Name) {
			p.warn("no other service gets the anonymous volume %s of %s; to use its files, mount it as an external volume",
				v.Title(), leftover.Spec.Name)
		}
	}
	inUse := p.writtenAlone(leftover.Spec)
	for _, s := range p.Services {
		if s.Action != Create {
			continue
		}
		for _, name := range p.writtenAlone(s.Spec) {
			if slices.Contains(inUse, name) {
				p.refuse("service %s would write to %s while %s, which is not in the files, still does; "+
					"stop that first: docker service scale %[3]s=0", s.Name, name, leftover.Spec.Name)
			}
		}
	}
}

// writtenAlone returns the volumes of which the first replica of a service is the sole writer, if there is a replica.
func (p *planner) writtenAlone(spec swarm.ServiceSpec) (names []string) {
	s := p.storedService(spec)
	for _, m := range localvolume.MountsOfSlot(s, 1) {
		if m.SoleWriter() && s.GetSpec().GetReplicated().GetReplicas() > 0 {
			names = append(names, m.Name)
		}
	}
	return names
}
