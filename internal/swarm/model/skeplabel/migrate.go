package skeplabel

import (
	"encoding/json"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file has the labels of services that skep deploy 0.3.0 has stored. Nothing sets them any more.

const (
	// PinnedLabel marks a service that a constraint ties to the node of its paths.
	PinnedLabel = "skep-deploy.pinned"
	// LinkedLabel has JSON with the volumes that tasks mount together with those of the service.
	LinkedLabel = "skep-deploy.volumes"
)

// LinkedVolumes returns the volumes in LinkedLabel, or none if the label is missing, invalid or too long.
func LinkedVolumes(service *swarmv1.Annotations) []string {
	const maxBytes = 16 << 10
	var linked struct{ Volumes []string }
	text := service.GetLabels()[LinkedLabel]
	if len(text) > maxBytes || json.Unmarshal([]byte(text), &linked) != nil {
		return nil
	}
	return linked.Volumes
}
