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

// awaitedVolumes returns the volumes of a service, as its spec names them, that its replicas do not start without.
func awaitedVolumes(view *model.View, s *swarm.Service) []string {
	if !view.TracksVolumes {
		return nil
	}
	var names []string
	for _, m := range containerOf(&s.Spec).Mounts {
		spec := s.Spec
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{m}}
		only := storedService(s.ID, spec)
		if localvolume.OwnVolume(only) != "" && (localvolume.Settings{}).Waits(only) && !slices.Contains(names, m.Source) {
			names = append(names, m.Source)
		}
	}
	return names
}

// volumesOn returns the volumes of the services with tasks on a node, each as "VOLUME of SERVICE": those that
// replicas wait for, and those that they leave behind.
func volumesOn(view *model.View, n *model.Node, services []swarm.Service) (awaited, left []string) {
	for i := range services {
		s := &services[i]
		if tasksOn(n, s.ID) == 0 || s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
			continue
		}
		own := awaitedVolumes(view, s)
		for _, name := range volumesOf(&s.Spec) {
			if slices.Contains(own, name) {
				awaited = append(awaited, name+" of "+s.Spec.Name)
			} else {
				left = append(left, name+" of "+s.Spec.Name)
			}
		}
	}
	return awaited, left
}

// drainedVolumes says what a drain means for the volumes on a node.
func drainedVolumes(view *model.View, n *model.Node, services []swarm.Service) (warn []string) {
	awaited, left := volumesOn(view, n, services)
	switch {
	case len(awaited) == 0:
	case n.Skep && n.Health() == model.Healthy:
		warn = append(warn, "Volumes move along with their replicas, which are down during the copy: "+list(awaited)+".",
			"If a volume is larger than the managers' --volume-move-limit, or cannot be copied, its replica waits: "+
				"move it on the page Volumes, or activate "+n.Name+" again."+leaveNote)
	default:
		warn = append(warn, "Volumes cannot be copied from "+n.Name+", so their replicas wait for it: "+
			list(awaited)+"."+leaveNote)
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
