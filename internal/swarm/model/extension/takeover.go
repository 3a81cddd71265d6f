package extension

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// InTakeover reports whether Docker Engines and skep may manage the swarm together. Nothing may then
// be stored or logged that Docker's managers would treat differently.
func InTakeover(c *swarmv1.Cluster) bool { return takeoverOf(c) == skeplabel.TakeoverOpen }

// MovesTasks reports whether tasks are to move from Docker Engines to skep's nodes.
func MovesTasks(c *swarmv1.Cluster) bool { return takeoverOf(c) == skeplabel.TakeoverTasks }

func takeoverOf(c *swarmv1.Cluster) string {
	return c.GetSpec().GetAnnotations().GetLabels()[skeplabel.Takeover]
}
