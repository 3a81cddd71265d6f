package allocator

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Attachments implements skepv1.Attachments. It is like AttachNetwork, but also returns the
// addresses.
type Attachments struct {
	skepv1.UnimplementedAttachmentsServer
	*Allocator
}

var _ skepv1.AttachmentsServer = Attachments{}

// Attach implements skepv1.AttachmentsServer.
func (a Attachments) Attach(ctx context.Context, r *skepv1.AttachRequest) (*skepv1.AttachResponse, error) {
	if err := a.reclaim(ctx, r); err != nil {
		return nil, explain(err)
	}
	t, err := a.attachContainer(ctx, &swarmv1.NetworkAttachmentConfig{Target: r.GetNetworkId(), Addresses: r.GetAddresses()}, "")
	if err != nil {
		return nil, err
	}
	return &skepv1.AttachResponse{AttachmentId: t.GetId(), Addresses: t.GetNetworks()[0].GetAddresses()}, nil
}

// Name implements skepv1.AttachmentsServer. It sets the name of a container, which is known only
// after it has an address.
func (a Attachments) Name(ctx context.Context, r *skepv1.NameRequest) (*skepv1.NameResponse, error) {
	err := a.store.Update(ctx, func(tx *store.Tx) error {
		t := tx.Tasks.Get(r.GetAttachmentId())
		if t == nil || t.GetSpec().GetAttachment() == nil || t.GetNodeId() != rpc.CallerFrom(ctx).NodeID || len(t.GetNetworks()) == 0 {
			return status.Errorf(codes.NotFound, "this node has no attachment %s", r.GetAttachmentId())
		}
		t = store.Copy(t)
		t.Annotations = &swarmv1.Annotations{Name: r.GetName()}
		in := &swarmv1.NetworkAttachment{
			Network: t.Networks[0].GetNetwork(), Addresses: t.Networks[0].GetAddresses(), Aliases: r.GetAliases(),
			DriverAttachmentOpts: t.Networks[0].GetDriverAttachmentOpts(),
		}
		t.Networks = append([]*swarmv1.NetworkAttachment{in}, t.Networks[1:]...)
		if err := a.admit(tx, t); err != nil {
			return err
		}
		return tx.Update(t)
	})
	if err != nil {
		return nil, explain(err)
	}
	return &skepv1.NameResponse{}, nil
}
