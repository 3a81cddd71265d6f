package swarmapi

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Node is this machine's membership in a swarm. Its errors have the texts that clients
// expect from engines (docker-api.md, section 1) and a kind of package errdefs.
// Operations that need a manager return an Unavailable error on other nodes.
type Node interface {
	// Local returns this node's own state, without any request to other nodes.
	Local() LocalState
	// Changed returns a channel that is closed when the result of Local may have changed.
	// To miss no change, call Changed before Local.
	Changed() <-chan struct{}

	// Init creates a swarm. It returns when this node is its leader.
	Init(context.Context, InitRequest) (nodeID string, err error)
	// Join joins a swarm. It returns when this node is a member.
	Join(context.Context, JoinRequest) error
	Leave(ctx context.Context, force bool) error
	Unlock(ctx context.Context, key string) error
	// Listen moves this node's manager to another address without a restart. An empty
	// advertise keeps the advertised host.
	Listen(ctx context.Context, listen, advertise string) error

	// Control, Watch, Logs and CA return clients of this node's manager, or an error that
	// says why there is none.
	Control(context.Context) (swarmv1.ControlClient, error)
	Watch(context.Context) (swarmv1.WatchClient, error)
	Logs(context.Context) (swarmv1.LogsClient, error)
	CA(context.Context) (swarmv1.CAClient, error)
}

// State is the state of a node's swarm membership, as in /info.
type State string

// States of a node.
const (
	Inactive State = "inactive" // not in a swarm
	Pending  State = "pending"  // joining or starting
	Active   State = "active"
	Failed   State = "error"  // the reason is in LocalState.Error
	Locked   State = "locked" // needs the unlock key
)

// LocalState is what a node knows about itself.
type LocalState struct {
	State    State // "" means Inactive
	NodeID   string
	NodeAddr string // IP address without a port
	Error    string
	Manager  bool            // Control is available
	Remotes  []*swarmv1.Peer // known managers
}

// InitRequest has the parameters for a new swarm.
type InitRequest struct {
	// Addresses or interfaces as the user wrote them, with or without a port. If empty,
	// the node chooses.
	ListenAddr, AdvertiseAddr, DataPathAddr string

	DataPathPort uint32 // 0 means 4789
	// ForceNewCluster recovers a swarm that has lost its majority: this node becomes the
	// only manager, and keeps the swarm's state.
	ForceNewCluster bool
	// Spec is complete, with defaults for what the user has not set.
	Spec         *swarmv1.ClusterSpec
	Availability swarmv1.NodeSpec_Availability
	AddressPools []string // CIDRs; none means 10.0.0.0/8
	SubnetSize   uint32   // prefix length of networks allocated from them; 0 means 24
}

// JoinRequest has the parameters for joining an existing swarm.
type JoinRequest struct {
	ListenAddr, AdvertiseAddr, DataPathAddr string // as in InitRequest

	RemoteAddrs  []string // addresses of managers, as host:port
	Token        string
	Availability swarmv1.NodeSpec_Availability
}
