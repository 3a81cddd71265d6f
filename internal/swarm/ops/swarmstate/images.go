package swarmstate

import (
	"github.com/distribution/reference"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/history"
)

// NeededImages implements state.Swarm.
func (s *State) NeededImages() (refs []string) {
	for service := range s.view().Services.Unordered() {
		for _, spec := range []*swarmv1.ServiceSpec{service.GetSpec(), service.GetPreviousSpec()} {
			refs = append(refs, neededImages(spec.GetTask().GetContainer())...)
		}
	}
	for _, container := range history.Containers(s.view().Resources.ByKind(history.Kind)) {
		refs = append(refs, neededImages(container)...)
	}
	return refs
}

func neededImages(container *swarmv1.ContainerSpec) []string {
	// An ID is parsed as a digest without a name.
	ref, _ := reference.ParseAnyReference(container.GetImage())
	if _, exact := ref.(reference.Digested); exact {
		return []string{ref.String()}
	}
	image := extension.ResolvedImage(container)
	switch {
	case ref == nil || image.GetDigest() != "":
		return nil
	case len(image.GetIds()) == 0:
		return []string{ref.String()}
	}
	return image.GetIds()
}
