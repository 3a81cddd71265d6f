package dispatcher

import (
	"maps"
	"slices"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Tasks streams the complete list of a node's tasks: at once, and whenever Assignments would send a change of one.
// It is the predecessor of Assignments, and carries no secrets or configs. A node has one stream of either kind.
func (d *Dispatcher) Tasks(request *swarmv1.TasksRequest, stream grpc.ServerStreamingServer[swarmv1.TasksMessage]) error {
	current := map[string]*swarmv1.Task{}
	isSent := false
	return d.followAssignments(stream.Context(), request.GetSessionId(), func(changes []*swarmv1.AssignmentChange) error {
		for _, c := range changes {
			switch t := c.GetAssignment().GetTask(); {
			case t == nil:
				continue
			case c.GetAction() == remove:
				delete(current, t.GetId())
			default:
				current[t.GetId()] = t
			}
			isSent = false
		}
		if isSent {
			return nil
		}
		isSent = true
		return stream.Send(&swarmv1.TasksMessage{Tasks: slices.Collect(maps.Values(current))})
	})
}
