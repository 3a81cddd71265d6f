package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// addPathSettings adds to a spec what the managers have asked for.
func (p *planner) addPathSettings(service *draft) {
	for _, setting := range p.have.Homes.Paths[service.Spec.Name] {
		if setting.List != "" {
			setting.List.Add(service.Spec.Labels, setting.Source)
		}
		if setting.Create {
			service.createPath(setting.Source)
		}
	}
}

// keepPathSettings keeps what earlier deploys have added for the paths of a service.
//
// A mount goes on creating its directory, because any change of a mount would restart the service. The managers renew
// the lists of paths only in an admin's deploy, so other deploys keep them.
func (p *planner) keepPathSettings(service *draft) {
	isAskedAgain := p.have.ChoosesHomes() && p.have.User.IsAdmin()
	for _, b := range service.Binds {
		i := slices.IndexFunc(service.oldMounts(), hasSource(b.Source))
		if i < 0 {
			if !localvolume.IsOfSystem(b.Source) {
				p.needHomes(b.Source)
			}
			continue
		}
		if options := service.oldMounts()[i].BindOptions; options != nil && options.CreateMountpoint {
			service.createPath(b.Source)
		}
		for _, list := range []skeplabel.PathList{skeplabel.DataPaths, skeplabel.MachinePaths} {
			if !isAskedAgain && slices.Contains(list.In(service.old.Spec.Labels), b.Source) {
				list.Add(service.Spec.Labels, b.Source)
			}
		}
		service.keepConstraints(!isAskedAgain)
	}
}

// keepConstraints keeps the constraints with which release 0.3.0 has held a service at its paths. The managers drop the
// pin themselves once records have taken its place. The exclusions give way to skeplabel.MachinePaths.
func (service *draft) keepConstraints(withExclusions bool) {
	placement, pin := service.Spec.TaskTemplate.Placement, ""
	for _, constraint := range cmp.Or(service.old.Spec.TaskTemplate.Placement, &swarm.Placement{}).Constraints {
		if strings.HasPrefix(constraint, "node.hostname==") {
			pin = constraint
		} else if withExclusions && strings.HasPrefix(constraint, "node.hostname!=") {
			placement.Constraints = appendNew(placement.Constraints, constraint)
		}
	}
	if pin != "" && service.old.Spec.Labels[skeplabel.PinnedLabel] != "" {
		placement.Constraints, service.Spec.Labels[skeplabel.PinnedLabel] = appendNew(placement.Constraints, pin), "true"
	}
}

func (service *draft) createPath(source string) {
	mounts := service.Spec.TaskTemplate.ContainerSpec.Mounts
	for i, m := range mounts {
		if hasSource(source)(m) {
			mounts[i].BindOptions = cmp.Or(m.BindOptions, &mount.BindOptions{})
			mounts[i].BindOptions.CreateMountpoint = true
		}
	}
}
