package node

import (
	"context"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// ImageIsUnused asks the managers whether no service names the image with these references: its ID, tags and
// digests.
func (n *Node) ImageIsUnused(ctx context.Context, references []string) (bool, error) {
	m := n.membership()
	if m == nil {
		return false, ErrNoSwarm
	}
	conn, done, err := m.connect(ctx)
	if err != nil {
		return false, err
	}
	answer, err := skepv1.NewImagesClient(conn).IsUnused(ctx, &skepv1.IsUnusedRequest{References: references})
	done(true) // an older manager without this method is healthy nevertheless
	return answer.GetUnused(), err
}
