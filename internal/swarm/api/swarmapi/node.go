package swarmapi

import (
	"context"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/node"
)

// Node is this machine's membership in a swarm. Its errors have the texts that clients
// expect from engines and a kind of package errdefs.
// Operations that need a manager return an Unavailable error on other nodes.
type Node interface {
	// Local returns this node's own state, without any request to other nodes.
	Local() node.Local
	// Changed returns a channel that is closed when the result of Local may have changed.
	// To miss no change, call Changed before Local.
	Changed() <-chan struct{}

	// Init creates a swarm. It returns when this node is its leader.
	Init(context.Context, node.InitRequest) (nodeID string, err error)
	// Join joins a swarm. It returns when this node is a member.
	Join(context.Context, node.JoinRequest) error
	Leave(ctx context.Context, force bool) error
	Unlock(ctx context.Context, key string) error
	// Listen moves this node's manager to another address without a restart. An empty
	// advertise keeps the advertised host.
	Listen(ctx context.Context, listen, advertise string) error
	// ListenTemporarily makes this node's manager also listen at another address for a minute.
	ListenTemporarily(ctx context.Context, listen string) error
	// Reconnect passes the managers' addresses to the nodes at addrs, and returns those without an answer.
	Reconnect(ctx context.Context, addrs []string) (silent []string, err error)

	// Control, Watch, Logs, CA and Volumes return clients of this node's manager, or an error that
	// says why there is none.
	Control(context.Context) (swarmv1.ControlClient, error)
	Watch(context.Context) (swarmv1.WatchClient, error)
	Logs(context.Context) (swarmv1.LogsClient, error)
	CA(context.Context) (swarmv1.CAClient, error)
	Volumes(context.Context) (skepv1.VolumesClient, error)
	// CheckQuorum returns an error if this node's manager has been without a leader for longer than an election.
	CheckQuorum() error
	// HasNetwork reports whether this node's own store has a network with that name. The store may be behind.
	HasNetwork(name string) bool
	// HasStack reports whether this node's own store has a service of that stack. The store may be behind.
	HasStack(name string) bool
	// StackWritingTo returns a stack with a service that writes to a volume, or "". It reads the same store.
	StackWritingTo(volume string) string
	// Secret returns a secret with its data from this node's own store, or nil.
	Secret(id string) *swarmv1.Secret
	// CurrentView returns all that the leader has committed, with the data of secrets.
	CurrentView(context.Context) (*store.View, error)
	// PortConflicts returns the conflicts that the ports of a service have on this machine, or will have.
	PortConflicts(*swarmv1.Service) []extension.PortConflict
}
