package allocator

import (
	"context"
	"encoding/json"
	"slices"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// containerKind is the kind of the resources in which managers record containers that move when their node fails.
const containerKind = "skep.container"

// movable is the part of reschedule.ContainerRecord that says which container replaces which.
type movable struct {
	ID, SwarmID, Name string
	NodeID            string `json:"EngineID"`
	Generation        int64
	Removed           bool
}

func movables(v *store.View) (all []movable) {
	for r := range v.Resources.ByKind(containerKind) {
		var m movable
		if json.Unmarshal(r.GetPayload().GetValue(), &m) == nil {
			all = append(all, m)
		}
	}
	return all
}

// Check implements skepv1.AttachmentsServer.
func (a Attachments) Check(ctx context.Context, r *skepv1.CheckRequest) (*skepv1.CheckResponse, error) {
	answer := &skepv1.CheckResponse{}
	for _, m := range movables(a.store.View()) {
		switch {
		case m.SwarmID != r.GetSwarmId():
		case m.ID != r.GetContainerId():
			answer.Replaced = answer.Replaced || m.Generation > r.GetGeneration()
		case m.NodeID == rpc.CallerFrom(ctx).NodeID:
			answer.Recorded, answer.Replaced = true, answer.Replaced || m.Removed
		default: // its machine had another node ID, and the leader moves the containers of that node
			answer.Replaced = true
		}
	}
	return answer, nil
}

// reclaim ends the attachments of nodes that are down if the caller requests their addresses and has taken over
// their containers. Other attachments stay, because a node that is cut off still uses them.
func (a Attachments) reclaim(ctx context.Context, r *skepv1.AttachRequest) error {
	caller := rpc.CallerFrom(ctx).NodeID
	if len(reclaimable(a.store.View(), caller, r)) == 0 {
		return nil
	}
	var ended []*swarmv1.Task
	err := a.store.Update(ctx, func(tx *store.Tx) error {
		ended = reclaimable(tx.View, caller, r)
		for _, t := range ended {
			if err := tx.Delete(t); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range ended {
		if a.allocations != nil { // Run would do this too late for the caller's request
			a.allocations.release(t.GetId(), a.now())
		}
	}
	return nil
}

// reclaimable returns the attachments that reclaim ends.
func reclaimable(v *store.View, caller string, r *skepv1.AttachRequest) (found []*swarmv1.Task) {
	if len(r.GetAddresses()) == 0 {
		return nil
	}
	for n := range v.Nodes.All() {
		if !tasks.NodeDown(n) {
			continue
		}
		rejoined := n.GetId() != caller && tasks.SameHost(n, v.Nodes.Get(caller))
		for t := range v.Tasks.ByNode(n.GetId()) {
			if hasRequested(t, r) && (rejoined || hasMovedTo(v, t, caller)) {
				found = append(found, t)
			}
		}
	}
	return found
}

// hasRequested reports whether t is an attachment with one of the requested addresses.
func hasRequested(t *swarmv1.Task, r *skepv1.AttachRequest) bool {
	if t.GetSpec().GetAttachment() == nil || len(t.GetNetworks()) == 0 {
		return false
	}
	in := t.GetNetworks()[0]
	if in.GetNetwork().GetId() != r.GetNetworkId() {
		return false
	}
	for _, text := range in.GetAddresses() {
		has, err := parseAddress(text)
		isSame := func(wish string) bool {
			addr, _ := parseAddress(wish)
			return addr == has
		}
		if err == nil && slices.ContainsFunc(r.GetAddresses(), isSame) {
			return true
		}
	}
	return false
}

// hasMovedTo reports whether the container of an attachment has a replacement on a node.
func hasMovedTo(v *store.View, t *swarmv1.Task, nodeID string) bool {
	all := movables(v)
	for _, old := range all {
		if old.NodeID != t.GetNodeId() || old.Name != t.GetAnnotations().GetName() {
			continue
		}
		replaces := func(m movable) bool {
			return m.NodeID == nodeID && m.SwarmID == old.SwarmID && m.Generation > old.Generation
		}
		if slices.ContainsFunc(all, replaces) {
			return true
		}
	}
	return false
}
