package dispatcher

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// maxChanges is the most bytes of changes in one incremental message: gRPC clients accept messages
// of up to 4 MiB by default.
const maxChanges = 3 << 20

// Assignments streams a node's tasks, with the secrets and configs that they need: first the
// complete set, then changes. Changes that arrive during a send go together into the next message.
// The stream stays open without tasks, because nodes treat its end as the end of their session.
//
// The first message is never split, whatever its size: nodes stop all tasks that are not in it.
func (d *Dispatcher) Assignments(request *swarmv1.AssignmentsRequest, stream grpc.ServerStreamingServer[swarmv1.AssignmentsMessage]) error {
	out := &assignmentStream{stream: stream}
	return d.followAssignments(stream.Context(), request.GetSessionId(), out.send)
}

// followAssignments calls send with all assignments of the calling node, and then with their changes, which may be
// none. It returns when the session ends, or the node opens another stream.
func (d *Dispatcher) followAssignments(
	ctx context.Context, sessionID string, send func([]*swarmv1.AssignmentChange) error,
) error {
	r, signal, err := d.session(ctx, sessionID)
	if err != nil {
		return err
	}
	nodeID := rpc.CallerFrom(ctx).NodeID
	changes := r.changes.subscribe(nodeID)
	defer r.changes.unsubscribe(nodeID, changes)
	sent := newSentState(nodeID)
	for {
		select {
		case <-changes.pending:
		case <-changes.replaced:
			return errReplaced
		case <-signal.done:
			return signal.err
		case <-r.done:
			return errDisconnect
		case <-ctx.Done():
			return ctx.Err()
		}
		changed, all := r.changes.take(changes)
		view := r.cfg.Store.View()
		if all {
			changed = sent.allTasks(view)
		}
		if err := send(sent.diff(view, changed)); err != nil {
			return err
		}
	}
}

// assignmentStream numbers the messages of one Assignments stream. Each message names the one that
// it applies to; a node that misses one must open a new stream.
type assignmentStream struct {
	stream grpc.ServerStreamingServer[swarmv1.AssignmentsMessage]
	last   string
}

func (c *assignmentStream) send(changes []*swarmv1.AssignmentChange) error {
	if c.last == "" {
		return c.sendMessage(swarmv1.AssignmentsMessage_COMPLETE, changes)
	}
	for part := range batches(changes, maxChanges, (*swarmv1.AssignmentChange).SizeVT) {
		if err := c.sendMessage(swarmv1.AssignmentsMessage_INCREMENTAL, part); err != nil {
			return err
		}
	}
	return nil
}

func (c *assignmentStream) sendMessage(kind swarmv1.AssignmentsMessage_Type, changes []*swarmv1.AssignmentChange) error {
	m := &swarmv1.AssignmentsMessage{Type: kind, AppliesTo: c.last, ResultsIn: randomid.New(), Changes: changes}
	c.last = m.GetResultsIn()
	if slices.ContainsFunc(changes, func(c *swarmv1.AssignmentChange) bool { return largeData(c) != nil }) {
		return c.stream.SendMsg(preEncodedMessage{m})
	}
	return c.stream.Send(m)
}
