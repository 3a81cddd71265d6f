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
	return askAboutImage(ctx, n, skepv1.ImagesClient.Bring, &skepv1.BringRequest{TaskId: t.GetId()})
}

// ResolveImage asks the managers which image the name in one of this node's tasks means.
func (n *Node) ResolveImage(ctx context.Context, t *swarmv1.Task, pulled bool) (*skepv1.ResolveResponse, error) {
	return askAboutImage(ctx, n, skepv1.ImagesClient.Resolve, &skepv1.ResolveRequest{TaskId: t.GetId(), Pulled: pulled})
}

// ImageIsUnused asks the managers whether no service names the image with these references: its ID, tags and
// digests.
func (n *Node) ImageIsUnused(ctx context.Context, references []string) (bool, error) {
	answer, err := askAboutImage(ctx, n, skepv1.ImagesClient.IsUnused, &skepv1.IsUnusedRequest{References: references})
	return answer.GetUnused(), err
}

func askAboutImage[Request, Response any](
	ctx context.Context, n *Node,
	method func(skepv1.ImagesClient, context.Context, *Request, ...grpc.CallOption) (*Response, error), request *Request,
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
	return method(skepv1.NewImagesClient(conn), ctx, request)
}
