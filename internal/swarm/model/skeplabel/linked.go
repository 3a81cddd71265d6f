package skeplabel

import (
	"encoding/json"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// LinkedLabel is the label of a service in which skep deploy 0.3.0 stores a Linked, as JSON. It is outside the prefix
// "skep.", so that managers of earlier releases accept it.
const LinkedLabel = "skep-deploy.volumes"

// Linked tells the scheduler what a stack needs of a service's new data, before the stack's other services exist. It
// only decides which nodes that service tries first.
type Linked struct {
	// Volumes should have one home, because tasks mount them together.
	Volumes []string
	// Constraints are those of all services that mount one of them.
	Constraints []string `json:",omitempty"`
}

// LinkedOf returns the value of LinkedLabel. It is empty if the label is missing, invalid or too long.
func LinkedOf(service *swarmv1.Annotations) (linked Linked) {
	const maxBytes = 16 << 10
	text := service.GetLabels()[LinkedLabel]
	if len(text) > maxBytes || json.Unmarshal([]byte(text), &linked) != nil {
		return Linked{}
	}
	return linked
}
