package node

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// Identity returns this node's ID, or "" if it has none because it is in no swarm or is still joining one. known is
// false if the state directory may have an identity that is not loaded: it is locked, or cannot be used.
func (n *Node) Identity(ctx context.Context) (nodeID string, known bool) {
	select {
	case <-n.loaded:
	case <-n.ended:
		return "", false
	case <-ctx.Done():
		return "", false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if m := n.member; m != nil && m.identity != nil {
		return m.identity.Subject().NodeID, true
	}
	return "", n.runCtx.Err() == nil && (n.state == inactive || n.state == enrolling)
}

// CheckContainer asks the leader whether a container of this node has been replaced on another one.
func (n *Node) CheckContainer(ctx context.Context, r *skepv1.CheckRequest) (*skepv1.CheckResponse, error) {
	m := n.membership()
	if m == nil {
		return nil, ErrNoSwarm
	}
	conn, done, err := m.connect(ctx)
	if err != nil {
		return nil, err
	}
	answer, err := skepv1.NewAttachmentsClient(conn).Check(ctx, r)
	code := status.Code(err)
	done(code != codes.Unavailable && code != codes.DeadlineExceeded)
	return answer, err
}
