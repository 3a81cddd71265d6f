package node

import (
	"context"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// BringImage makes the managers copy the image of one of this node's tasks to its engine from
// another node.
func (n *Node) BringImage(ctx context.Context, t *swarmv1.Task) (*skepv1.BringResponse, error) {
	request := &skepv1.BringRequest{TaskId: t.GetId()}
	return askManagers(ctx, n, skepv1.NewImagesClient, skepv1.ImagesClient.Bring, request)
}

// ResolveImage asks the managers which image the name in one of this node's tasks means.
func (n *Node) ResolveImage(ctx context.Context, t *swarmv1.Task, pulled bool) (*skepv1.ResolveResponse, error) {
	request := &skepv1.ResolveRequest{TaskId: t.GetId(), Pulled: pulled}
	return askManagers(ctx, n, skepv1.NewImagesClient, skepv1.ImagesClient.Resolve, request)
}

// ImageIsUnused asks the managers whether no service names the image with these references: its ID, tags and
// digests.
func (n *Node) ImageIsUnused(ctx context.Context, references []string) (bool, error) {
	n.proveManager(ctx)
	request := &skepv1.IsUnusedRequest{References: references}
	answer, err := askManagers(ctx, n, skepv1.NewImagesClient, skepv1.ImagesClient.IsUnused, request)
	return answer.GetUnused(), err
}

// askManagers calls a method that workers may use too.
func askManagers[Client, Request, Response any](
	ctx context.Context, n *Node, newClient func(grpc.ClientConnInterface) Client,
	method func(Client, context.Context, *Request, ...grpc.CallOption) (*Response, error), request *Request,
) (*Response, error) {
	m := n.membership()
	if m == nil {
		return nil, ErrNoSwarm
	}
	conn, done, err := m.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer done(true) // a manager that lacks the image, or the method, is healthy nevertheless
	return method(newClient(conn), ctx, request)
}
