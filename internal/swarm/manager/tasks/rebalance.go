package tasks

import (
	"fmt"
	"strconv"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// MovesAtOnce returns how many tasks of a service may move to other nodes at a time; 0 if they stay where
// they are.
func MovesAtOnce(spec *swarmv1.ServiceSpec) (int, error) {
	text, ok := spec.GetAnnotations().GetLabels()[swarmv1.LabelRebalance]
	switch {
	case !ok, text == "false":
		return 0, nil
	case spec.GetReplicated() == nil:
		return 0, fmt.Errorf("label %s: only replicated services have tasks that can move", swarmv1.LabelRebalance)
	case text == "", text == "true":
		return 1, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > 1000 {
		return 0, fmt.Errorf("label %s: want how many tasks move at a time, from 1 to 1000, not %q", swarmv1.LabelRebalance, text)
	}
	return n, nil
}
