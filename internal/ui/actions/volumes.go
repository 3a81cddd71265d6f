package actions

import (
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
