package actions

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/ui/model"
)

// storedService returns a service as managers store it.
func storedService(id string, spec swarm.ServiceSpec) *swarmv1.Service {
	stored, _ := convert.StoredServiceSpec(spec, nil) // an error leaves the other fields valid
	return &swarmv1.Service{Id: id, Spec: stored}
}

// hasOwnVolume reports whether the managers never run two tasks in one slot of a service.
func hasOwnVolume(view *model.View, s *swarm.Service) bool {
	return view.TracksVolumes && localvolume.UnsharedVolume(storedService(s.ID, s.Spec)) != ""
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

// standbyLoss returns a warning if volumes lose their standby with the removal of some services.
func standbyLoss(view *model.View, removed []string) []string {
	stays := func(service string) bool { return !slices.Contains(removed, service) }
	var names []string
	for _, v := range view.Volumes {
		s := v.Status
		if s != nil && s.Standby != nil && len(s.Services) > 0 && !slices.ContainsFunc(s.Services, stays) {
			names = append(names, v.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"The standby of " + list(names) + " is deleted, so that data is then on one machine only."}
}
