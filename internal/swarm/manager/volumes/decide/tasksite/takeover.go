package tasksite

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// UsesMachine reports whether a task has mounts or ports that belong to its machine.
func UsesMachine(t *swarmv1.Task) bool {
	isOfHost := func(p *swarmv1.PortConfig) bool { return p.GetPublishMode() == swarmv1.PortConfig_HOST }
	hasMounts := len(t.GetSpec().GetContainer().GetMounts()) > 0
	return hasMounts || slices.ContainsFunc(t.GetEndpoint().GetSpec().GetPorts(), isOfHost)
}

// formerEngine returns the stock engine on which the slot of t ran last, if that has a Successor, or else "". The
// replacement should stay on that machine: its bind mounts have their data there, and other machines may still have
// its ports in use.
func formerEngine(v *store.View, t *swarmv1.Task) string {
	if t.GetNodeId() != "" || !extension.MovesTasks(v.Cluster()) {
		return ""
	}
	last := records.LastStarted(v, t, "").GetNodeId()
	if records.Successor(v, last) == last {
		return ""
	}
	return last
}
