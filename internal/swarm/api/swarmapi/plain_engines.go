package swarmapi

import (
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// plainEngineWarnings returns a warning if a stored service has anonymous volumes to keep, and can get tasks on engines
// that have joined without skep.
func (c call) plainEngineWarnings(spec *swarmv1.ServiceSpec) []string {
	constraints, err := constraint.OfTask(spec.GetTask())
	if err != nil || !localvolume.KeepsAnonymous(&swarmv1.Service{Spec: spec}) {
		return nil
	}
	found, err := c.control.ListNodes(c.ctx, &swarmv1.ListNodesRequest{})
	if err != nil {
		return []string{fmt.Sprintf("the service is stored, but its nodes were not checked: %v", err)}
	}
	var names []string
	for _, n := range found.GetNodes() {
		isInUse := n.GetStatus().GetState() != swarmv1.NodeStatus_DOWN && n.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN
		if isInUse && extension.Stock(n) && constraints.Match(n) {
			names = append(names, n.GetDescription().GetHostname())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("skep is missing on %s: the engine deletes anonymous volumes, also those of images, with their "+
		"task. Install skep there, or keep the service away with a constraint", nodeList(names))}
}

// nodeList returns the first hostnames in their order, and the number of the others.
func nodeList(hostnames []string) string {
	const limit = 10
	list := strings.Join(slices.Sorted(slices.Values(hostnames))[:min(limit, len(hostnames))], ", ")
	if len(hostnames) > limit {
		list += fmt.Sprintf(" and %d more nodes", len(hostnames)-limit)
	}
	return list
}
