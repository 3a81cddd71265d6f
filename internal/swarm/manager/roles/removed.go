package roles

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// batchSize is the size of a transaction with tasks, in bytes.
const batchSize = store.MaxTransaction / 2

// missingNodes returns the IDs of nodes that no longer exist but still have tasks, because the
// previous leader did not orphan them.
func missingNodes(view *store.View) []string {
	seen := make(map[string]bool)
	var nodes []string
	for task := range view.Tasks.Unordered() {
		id := task.GetNodeId()
		if id == "" || seen[id] || !active(task) {
			continue
		}
		seen[id] = true
		if view.Nodes.Get(id) == nil {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

func active(task *swarmv1.Task) bool {
	return task.GetStatus().GetState() < swarmv1.TaskState_COMPLETE
}

// cleanUp marks the tasks of removed nodes ORPHANED. It returns the nodes for which that failed.
func (r *Roles) cleanUp(ctx context.Context, removed []string) []string {
	return slices.DeleteFunc(removed, func(nodeID string) bool {
		for {
			more, err := r.orphan(ctx, nodeID)
			if err != nil {
				if ctx.Err() == nil {
					r.log.Warn("cannot mark the tasks of a removed node as orphaned; retrying", "node", nodeID, "error", err)
				}
				return false
			}
			if !more {
				return true
			}
		}
	})
}

// orphan marks as many tasks of the node ORPHANED as fit into a transaction. It reports whether
// there are more.
func (r *Roles) orphan(ctx context.Context, nodeID string) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	tasks, more := batch(r.store.View(), nodeID)
	if len(tasks) == 0 {
		return false, nil
	}
	return more, r.store.Update(ctx, func(tx *store.Tx) error {
		for _, id := range tasks {
			task := tx.Tasks.Get(id)
			if task == nil || !active(task) {
				continue
			}
			task = store.Copy(task)
			task.Status = &swarmv1.TaskStatus{
				Timestamp: timestamppb.Now(),
				State:     swarmv1.TaskState_ORPHANED,
				Message:   "the node of this task was removed from the swarm",
			}
			if err := tx.Update(task); err != nil {
				return err
			}
		}
		return nil
	})
}

func batch(view *store.View, nodeID string) (tasks []string, more bool) {
	size := 0
	for task := range view.Tasks.ByNode(nodeID) {
		if !active(task) {
			continue
		}
		size += proto.Size(task)
		if size > batchSize && len(tasks) > 0 {
			return tasks, true
		}
		tasks = append(tasks, task.GetId())
	}
	return tasks, false
}
