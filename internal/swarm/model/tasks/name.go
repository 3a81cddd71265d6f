package tasks

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Name returns the name of a task as docker service ps shows it: its service, and its slot or else its node's ID.
func Name(t *swarmv1.Task) string {
	if t.GetSlot() == 0 {
		return t.GetServiceAnnotations().GetName() + "." + t.GetNodeId()
	}
	return fmt.Sprintf("%s.%d", t.GetServiceAnnotations().GetName(), t.GetSlot())
}
