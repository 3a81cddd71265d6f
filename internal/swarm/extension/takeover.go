package extension

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// The values of the label skep.takeover.
const (
	// TakeoverOpen, on the cluster, allows Docker Engines and skep to manage the swarm together.
	TakeoverOpen = "open"
	// TakeoverTasks, on the cluster, replaces the tasks on Docker Engines by tasks on skep's nodes.
	TakeoverTasks = "tasks"
	// TakeoverManager, on a node, marks an engine that was a manager before skep took over.
	TakeoverManager = "manager"
)

// InTakeover reports whether Docker Engines and skep may manage the swarm together. Nothing may then
// be stored or logged that Docker's managers would treat differently.
func InTakeover(c *swarmv1.Cluster) bool { return takeoverOf(c) == TakeoverOpen }

// MovesTasks reports whether tasks are to move from Docker Engines to skep's nodes.
func MovesTasks(c *swarmv1.Cluster) bool { return takeoverOf(c) == TakeoverTasks }

func takeoverOf(c *swarmv1.Cluster) string {
	return c.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelTakeover]
}
