package actions

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/ui/model"
)

// leaveNote follows sentences about replicas that wait. The API does not show the managers' flags.
const leaveNote = " Managers that run with --volume-policy leave start replicas without their data instead."

// storedService returns a service as managers store it.
func storedService(id string, spec swarm.ServiceSpec) *swarmv1.Service {
	stored, _ := convert.StoredServiceSpec(spec, nil) // an error leaves the other fields valid
	return &swarmv1.Service{Id: id, Spec: stored}
}

// hasOwnVolume reports whether the managers never run two tasks in one slot of a service.
func hasOwnVolume(view *model.View, s *swarm.Service) bool {
	return view.TracksVolumes && localvolume.UnsharedVolume(storedService(s.ID, s.Spec)) != ""
}

// boundMounts returns the volumes and directories that the task in a slot does not start without.
func boundMounts(view *model.View, s *swarmv1.Service, slot int) []localvolume.Mount {
	if !view.TracksVolumes || !(localvolume.Settings{}).Waits(s) {
		return nil
	}
	return slices.DeleteFunc(localvolume.MountsOfSlot(s, uint64(slot)), func(m localvolume.Mount) bool {
		isListed := slices.ContainsFunc(view.Volumes, func(v *model.Volume) bool { return v.Name == m.Name })
		return !m.Bound || (!m.NeedsHome && !isListed)
	})
}

// volumesOn returns the volumes of the tasks on a node, each as "VOLUME of SERVICE": those that can move with their
// tasks, those that tasks only wait for, and those that they leave behind.
func volumesOn(view *model.View, n *model.Node, services []swarm.Service) (movable, fixed, left []string) {
	for _, s := range services {
		if s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
			continue
		}
		for _, m := range containerOf(&s.Spec).Mounts {
			only := s.Spec
			only.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{m}}
			for _, t := range n.Tasks {
				if t.Service == nil || t.Service.ID != s.ID || !t.Active() {
					continue
				}
				switch bound := boundMounts(view, storedService(s.ID, only), t.Slot); {
				case len(bound) == 0:
					for _, name := range volumesOf(&only) {
						left = append(left, name+" of "+s.Spec.Name)
					}
				case bound[0].Writes && m.Type == mount.TypeVolume:
					movable = append(movable, m.Source+" of "+s.Spec.Name)
				default:
					fixed = append(fixed, m.Source+" of "+s.Spec.Name)
				}
			}
		}
	}
	return slices.Compact(movable), slices.Compact(fixed), slices.Compact(left)
}

// drainedVolumes says what a drain means for the volumes on a node.
func drainedVolumes(view *model.View, n *model.Node, services []swarm.Service) (warn []string) {
	awaited, fixed, left := volumesOn(view, n, services)
	switch {
	case len(awaited) == 0:
	case n.Skep && n.Health() == model.Healthy:
		warn = append(warn, "Volumes move along with their replicas, which are down during the copy: "+list(awaited)+".",
			"If a volume is larger than the managers' --volume-move-limit, or cannot be copied, its replica runs on: "+
				"move it on the page Volumes, or activate "+n.Name+" again."+leaveNote)
	default:
		warn = append(warn, "Volumes cannot be copied from "+n.Name+", so their replicas wait for it: "+
			list(awaited)+"."+leaveNote)
	}
	if len(fixed) > 0 {
		warn = append(warn, "Directories do not move, and readers take no volume along. These tasks cannot leave while their "+
			"data is on "+n.Name+": "+list(fixed)+".")
	}
	if len(left) > 0 {
		warn = append(warn, "Volumes stay behind, and tasks on other nodes begin with what is there: "+list(left)+".")
	}
	return warn
}

// currentVolumes returns the names of the volumes that have their current data on a node.
func currentVolumes(view *model.View, nodeID string) []string {
	var names []string
	for _, v := range view.Volumes {
		if s := v.Status; s != nil && s.Current != nil && s.Current.Node.ID == nodeID {
			names = append(names, v.Name)
		}
	}
	return names
}
