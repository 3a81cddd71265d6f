package tasksite

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
)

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
