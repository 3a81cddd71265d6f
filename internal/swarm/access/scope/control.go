package scope

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// Client is a client of the Control service for one user.
type Client struct {
	swarmv1.ControlClient // denies all calls

	view
	leader swarmv1.ControlClient
}

// Local is what a manager knows besides the answers of the leader. Only users with stacks need it.
type Local interface {
	// Secret returns a secret with its data from the manager's own store, or nil.
	Secret(id string) *swarmv1.Secret
	// ServiceLabels returns the labels of the service with this ID, and whether that store has it.
	ServiceLabels(id string) (map[string]string, bool)
	// EngineVolumes returns the volumes that the engines of all nodes have.
	EngineVolumes(context.Context) []Volume
}

// Control returns a client that passes the calls that u may make to leader. local may be nil if u sees all.
func Control(leader swarmv1.ControlClient, u *access.User, local Local) *Client {
	return &Client{ControlClient: swarmv1.NewControlClient(denier{u}), view: view{u, local}, leader: leader}
}

// denier is a connection on which all calls fail.
type denier struct{ user *access.User }

func (d denier) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	return access.Denied("the role %s does not allow the call %s", d.user.Role, method)
}

func (d denier) NewStream(
	ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return nil, d.Invoke(ctx, method, nil, nil)
}

// notFound returns the error of the leader for a missing object.
func notFound(kind, id string) error {
	return status.Errorf(codes.NotFound, "%s %s not found", kind, id)
}

// only returns the objects that visible does not hide, in the form in which it returns them.
func only[T any](all []*T, visible func(*T) *T) []*T {
	shown := make([]*T, 0, len(all))
	for _, o := range all {
		if o := visible(o); o != nil {
			shown = append(shown, o)
		}
	}
	return shown
}

// one returns the result of a call for one object, or NotFound if visible hides that object.
func one[T any](kind, id string, found *T, err error, visible func(*T) *T) (*T, error) {
	if err != nil {
		return nil, err
	}
	if shown := visible(found); shown != nil {
		return shown, nil
	}
	return nil, notFound(kind, id)
}
