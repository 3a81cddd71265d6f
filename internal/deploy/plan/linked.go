package plan

import (
	"encoding/json"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// linkVolumes writes skeplabel.LinkedLabel for the services that share data and are created or updated anyway. A
// database may get its node long before the backup service that depends on it exists.
func (p *planner) linkVolumes() {
	mounts, constraints := map[*Service][]string{}, map[*Service][]string{}
	users, hasHome := map[string][]*Service{}, map[string]bool{}
	for _, s := range p.Services {
		spec, _ := p.stored(s.Spec) // planService has reported the error
		stored := &swarmv1.Service{Spec: spec}
		constraints[s] = constraint.Expressions(spec.GetTask())
		for _, m := range localvolume.MountsOfSlot(stored, localvolume.FirstSlot(stored)) {
			if m.Bound {
				mounts[s], users[m.Name] = append(mounts[s], m.Name), append(users[m.Name], s)
				hasHome[m.Name] = hasHome[m.Name] || m.NeedsHome
			}
		}
	}
	for _, s := range p.Services {
		if !p.have.Skep || (s.Action != Create && s.Action != Update) {
			continue
		}
		var linked skeplabel.Linked
		group := []*Service{s}
		for i := 0; i < len(group); i++ {
			linked.Constraints = appendNew(linked.Constraints, constraints[group[i]]...)
			for _, name := range mounts[group[i]] {
				if hasHome[name] {
					linked.Volumes, group = appendNew(linked.Volumes, name), appendNew(group, users[name]...)
				}
			}
		}
		delete(s.Spec.Labels, skeplabel.LinkedLabel)
		if len(group) > 1 {
			text, _ := json.Marshal(linked) // it has only strings
			s.Spec.Labels[skeplabel.LinkedLabel] = string(text)
		}
	}
}

// appendNew appends the values that a list does not have yet.
func appendNew[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}
