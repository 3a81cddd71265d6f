package swarmstate

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
)

// NeededImages implements state.Swarm.
func (s *State) NeededImages() (ids []string) {
	for service := range s.view().Services.Unordered() {
		for _, spec := range []*swarmv1.ServiceSpec{service.GetSpec(), service.GetPreviousSpec()} {
			if image := extension.ResolvedImage(spec.GetTask().GetContainer()); image.GetDigest() == "" {
				ids = append(ids, image.GetIds()...)
			}
		}
	}
	return ids
}
