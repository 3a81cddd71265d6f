// Package managercall has what the routes that call this node's manager share: their timeout, and errors like those of
// engines.
package managercall

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
)

// Timeout limits how long a request waits for the manager. Without a quorum, the manager would never respond.
const Timeout = 20 * time.Second

// Node is this machine's membership in a swarm.
type Node interface {
	// Control returns a client of this node's manager, or an error that says why there is none.
	Control(context.Context) (swarmv1.ControlClient, error)
}

// Do calls f with a client of the node's manager, and a context that ends after Timeout.
func Do(ctx context.Context, node Node, f func(context.Context, swarmv1.ControlClient) error) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	control, err := node.Control(ctx)
	if err != nil {
		return err
	}
	return dockerError(f(ctx, control))
}

// dockerError replaces the gRPC code Aborted by Unknown, as engines do: programs retry when
// they find "code = Unknown desc = update out of sequence".
func dockerError(err error) error {
	if refused, ok := status.FromError(err); ok && refused.Code() == codes.Aborted {
		return status.Error(codes.Unknown, refused.Message())
	}
	return err
}

// ReadBody decodes the request body into a value. An empty body leaves it unchanged.
func ReadBody(r *http.Request, into any) error {
	body, err := dockerapi.ReadJSON(r)
	if err != nil || body == nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return dockerapi.Invalid("invalid JSON: %v", err)
	}
	return nil
}

// ListManagers returns the nodes that are managers.
func ListManagers(ctx context.Context, control swarmv1.ControlClient) ([]*swarmv1.Node, error) {
	filters := &swarmv1.ListNodesRequest_Filters{Roles: []swarmv1.NodeRole{swarmv1.NodeRole_MANAGER}}
	found, err := control.ListNodes(ctx, &swarmv1.ListNodesRequest{Filters: filters})
	return found.GetNodes(), err
}
