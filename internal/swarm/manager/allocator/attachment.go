package allocator

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/reported"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// AttachNetwork attaches a container outside of services to a network. It creates a task on the
// container's node that runs nothing and holds the address.
func (a *Allocator) AttachNetwork(ctx context.Context, req *swarmv1.AttachNetworkRequest) (*swarmv1.AttachNetworkResponse, error) {
	t, err := a.attachContainer(ctx, req.GetConfig(), req.GetContainerId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.AttachNetworkResponse{AttachmentId: t.GetId()}, nil
}

func (a *Allocator) attachContainer(ctx context.Context, config *swarmv1.NetworkAttachmentConfig, containerID string) (*swarmv1.Task, error) {
	if err := checkRequested(config.GetAddresses()); err != nil {
		return nil, err
	}
	now := timestamppb.Now()
	t := &swarmv1.Task{
		Id: randomid.New(), NodeId: rpc.CallerFrom(ctx).NodeID,
		Annotations: &swarmv1.Annotations{}, ServiceAnnotations: &swarmv1.Annotations{},
		DesiredState: swarmv1.TaskState_RUNNING,
		Status:       &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED, Timestamp: now, AppliedAt: now, Message: "container has an address"},
	}
	// Not canceled with the call, so that the result is known.
	uncanceled := context.WithoutCancel(ctx)
	err := a.store.Update(uncanceled, func(tx *store.Tx) error {
		n := tx.Networks.Find(config.GetTarget())
		if n == nil {
			return status.Errorf(codes.NotFound, "network %s not found", config.GetTarget())
		}
		if !n.GetSpec().GetAttachable() && !(extension.Moving(n) && extension.Stock(tx.Nodes.Get(t.GetNodeId()))) {
			return status.Errorf(codes.PermissionDenied, "network %s not manually attachable", config.GetTarget())
		}
		to := proto.CloneOf(config)
		reported.DropUnknown(to)
		to.Target = n.GetId()
		t.Spec = &swarmv1.TaskSpec{
			Runtime:  &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{ContainerId: containerID}},
			Networks: []*swarmv1.NetworkAttachmentConfig{to},
		}
		if err := a.attachWithinShare(tx, t); err != nil {
			return err
		}
		if err := a.admit(tx, t); err != nil {
			return err
		}
		return tx.Create(t)
	})
	if err != nil {
		a.releaseFailed(t, err)
		return nil, explain(err)
	}
	if ctx.Err() != nil { // otherwise nothing would detach it
		_ = a.store.Update(uncanceled, func(tx *store.Tx) error { return tx.Delete(t) })
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return t, nil
}

// attachWithinShare is Attach for a new attachment. The caller must call releaseFailed after an error.
func (a *Allocator) attachWithinShare(tx *store.Tx, t *swarmv1.Task) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	al := a.allocationsFor(tx)
	if err := al.attach(tx, t, a.now()); err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return al.checkShare(tx.View, t)
}

// admit returns an error if writing the attachment t would exceed a limit of its node.
func (a *Allocator) admit(tx *store.Tx, t *swarmv1.Task) error {
	if err := checkLimits(tx.View, t); err != nil {
		return err
	}
	return a.writes.Allow(t.GetNodeId(), t.SizeVT(), a.now())
}

// releaseFailed releases the addresses of a task that was not stored. If the result is unknown, it
// keeps them: the allocations are loaded again when this manager's role is known.
func (a *Allocator) releaseFailed(t *swarmv1.Task, why error) {
	if errors.Is(why, store.ErrLeadershipLost) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.allocations != nil {
		a.allocations.release(t.GetId(), a.now())
	}
}

// DetachNetwork removes an attachment created by AttachNetwork.
func (a *Allocator) DetachNetwork(ctx context.Context, req *swarmv1.DetachNetworkRequest) (*swarmv1.DetachNetworkResponse, error) {
	id := req.GetAttachmentId()
	if id == "" {
		return nil, status.Error(codes.InvalidArgument, "the ID of the attachment must be provided")
	}
	err := a.store.Update(ctx, func(tx *store.Tx) error {
		t := tx.Tasks.Get(id)
		if t == nil || t.GetSpec().GetAttachment() == nil {
			return status.Errorf(codes.NotFound, "attachment %s not found", id)
		}
		if t.GetNodeId() != rpc.CallerFrom(ctx).NodeID {
			return status.Errorf(codes.PermissionDenied, "attachment %s is one of another node", id)
		}
		return tx.Delete(t)
	})
	if err != nil {
		return nil, explain(err)
	}
	return &swarmv1.DetachNetworkResponse{}, nil
}

// endedAttachment reports whether the container of an attachment has ended without a call of
// DetachNetwork, as when its node has failed.
func endedAttachment(t *swarmv1.Task) bool {
	return t.GetSpec().GetAttachment() != nil && tasks.Ended(t)
}

// explain adds a gRPC code to errors of the store. Nodes retry after Unavailable.
func explain(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Error(codes.Unavailable, err.Error())
}
