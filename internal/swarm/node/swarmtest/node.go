// Package swarmtest provides a fake swarm node for tests of api and ops. Its manager is the
// real Control service on a store without peers.
package swarmtest

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/manager/watchapi"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// IDs of the objects that Init creates.
const (
	ClusterID = "qzrv7z0cmw9d9p4n2e1kifvrj"
	NodeID    = "m48ojv6mwhddivm3ufh60q4lf"
)

// ErrNoManager is returned by nodes that are not managers.
var ErrNoManager error = &kindError{errdefs.ErrUnavailable, `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`}

type kindError struct {
	kind error
	text string
}

func (s *kindError) Error() string { return s.text }
func (s *kindError) Unwrap() error { return s.kind }

// Node is a fake node. It is not in a swarm until Init is called.
type Node struct {
	Store     *store.Store
	Inited    node.InitRequest // the last request
	Joined    node.JoinRequest
	Unlocked  string    // the last key
	Left      bool      // Leave was called with force
	Moved     [2]string // the last addresses of Listen
	Temporary string    // the address of ListenTemporarily

	// Watched is closed when the first watch has started: its client receives every
	// change from then on.
	Watched chan struct{}

	conn *grpc.ClientConn

	mu      sync.Mutex
	local   node.Local
	changed wake.Broadcast
	refusal error // returned by Control, Watch, Logs and CA, and by Join and Unlock
	members map[string]*swarmv1.ManagerStatus
	output  Output
	quorum  error // returned by CheckQuorum
}

// Output handles SubscribeLogs requests. It returns when there are no more logs, or when
// the reader has disconnected.
type Output func(*swarmv1.SubscribeLogsRequest, grpc.ServerStreamingServer[swarmv1.SubscribeLogsMessage]) error

// New starts a node, which stops when the test ends.
func New(t testing.TB) *Node {
	t.Helper()
	n := &Node{Store: storetest.New(t), Watched: make(chan struct{}), members: map[string]*swarmv1.ManagerStatus{}}
	server, pipe := rpc.NewLocalServer(rpc.ServerConfig{Identity: identity(t)}), rpc.NewPipe()
	swarmv1.RegisterControlServer(server, control.New(control.Config{
		Store: n.Store, Raft: raft{n}, NewToken: ca.NewToken,
		NextRoot: func(_ context.Context, c *swarmv1.Cluster, _ *swarmv1.ClusterSpec) (*swarmv1.RootCA, error) {
			return c.GetRootCa(), nil
		},
	}))
	swarmv1.RegisterWatchServer(server, watchapi.New(n.Store))
	skepv1.RegisterVolumesServer(server, volumeapi.New(precheck.Checker{Store: n.Store}, nil))
	swarmv1.RegisterLogsServer(server, logs{Node: n})
	swarmv1.RegisterCAServer(server, keys{Node: n})
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(pipe) })
	conn, err := pipe.Connect(grpc.WithStreamInterceptor(n.notifyStart()))
	if err != nil {
		t.Fatal(err)
	}
	n.conn = conn
	t.Cleanup(func() {
		conn.Close()
		server.Stop()
		serving.Wait()
	})
	return n
}

// identity returns a manager's TLS identity for the gRPC server.
func identity(t testing.TB) *ca.Identity {
	t.Helper()
	root, err := ca.CreateRoot()
	if err != nil {
		t.Fatal(err)
	}
	request, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	chain, err := root.Sign(request, ca.Subject{NodeID: NodeID, ClusterID: ClusterID, Role: swarmv1.NodeRole_MANAGER}, 0)
	if err != nil {
		t.Fatal(err)
	}
	identity, err := ca.NewIdentity(chain, key, root.Bundle())
	if err != nil {
		t.Fatal(err)
	}
	return identity
}

// notifyStart returns an interceptor that closes Watched when a stream receives its
// first message, which shows that the watch has started.
func (n *Node) notifyStart() grpc.StreamClientInterceptor {
	tell := sync.OnceFunc(func() { close(n.Watched) })
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, opts...)
		return notifyingStream{stream, tell}, err
	}
}

type notifyingStream struct {
	grpc.ClientStream
	tell func()
}

func (b notifyingStream) RecvMsg(m any) error {
	err := b.ClientStream.RecvMsg(m)
	if err == nil {
		b.tell()
	}
	return err
}

// StackWritingTo implements swarmapi.Node.
func (n *Node) StackWritingTo(volume string) string {
	return records.StackWritingTo(n.Store.View(), volume)
}

// HasStack implements swarmapi.Node.
func (n *Node) HasStack(name string) bool { return control.HasStack(n.Store.View(), name) }

// HasNetwork implements swarmapi.Node.
func (n *Node) HasNetwork(name string) bool { return n.Store.View().Networks.ByName(name) != nil }

// Secret implements swarmapi.Node.
func (n *Node) Secret(id string) *swarmv1.Secret { return n.Store.View().Secrets.Get(id) }

// PortConflicts implements swarmapi.Node.
func (*Node) PortConflicts(*swarmv1.Service) []extension.PortConflict { return nil }

// Set replaces the node's state, and the error that its methods return.
func (n *Node) Set(local node.Local, refusal error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.local, n.refusal = local, refusal
	n.changed.Notify()
}

// SetManagers sets the status of the managers, by node ID.
func (n *Node) SetManagers(members map[string]*swarmv1.ManagerStatus) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.members = members
}

// LoseQuorum makes CheckQuorum fail. Calls to the manager still succeed.
func (n *Node) LoseQuorum() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.quorum = rpc.ErrNoLeader
}

// CheckQuorum implements swarmapi.Node.
func (n *Node) CheckQuorum() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.quorum
}

// SetOutput sets the function that handles log requests. By default there are no logs.
func (n *Node) SetOutput(output Output) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.output = output
}

// Local implements swarm.Node.
func (n *Node) Local() node.Local {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.local
}

// Changed implements swarm.Node.
func (n *Node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed.Next()
}

// Init implements swarm.Node. It creates a swarm with this node as its only manager.
func (n *Node) Init(ctx context.Context, r node.InitRequest) (string, error) {
	n.Inited = r
	if n.Local().State != "" {
		return "", &kindError{errdefs.ErrUnavailable, `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`}
	}
	root, err := ca.CreateRoot()
	if err != nil {
		return "", err
	}
	issuer := (&swarmv1.NodeTLSInfo{TrustRoot: root.Bundle()})
	err = n.Store.Update(ctx, func(tx *store.Tx) error {
		cluster := &swarmv1.Cluster{Id: ClusterID, Spec: r.Spec, DefaultAddressPool: r.AddressPools, SubnetSize: r.SubnetSize, RootCa: &swarmv1.RootCA{
			CaCert: root.Bundle(), CaKey: root.Key(), CaCertHash: root.Digest(),
			JoinTokens: &swarmv1.JoinTokens{Worker: ca.NewToken(root.Bundle()), Manager: ca.NewToken(root.Bundle())},
		}}
		node := &swarmv1.Node{
			Id: NodeID, Role: swarmv1.NodeRole_MANAGER,
			Spec: &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_MANAGER, Membership: swarmv1.NodeSpec_ACCEPTED, Availability: r.Availability},
			Description: &swarmv1.NodeDescription{
				Hostname: "n1", Platform: &swarmv1.Platform{Architecture: "x86_64", Os: "linux"},
				Resources: &swarmv1.Resources{NanoCpus: 2e9, MemoryBytes: 25276510208},
				Engine:    &swarmv1.EngineDescription{EngineVersion: "20.10.24", Plugins: []*swarmv1.PluginDescription{{Type: "Network", Name: "bridge"}}},
				TlsInfo:   issuer,
			},
			Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY, Addr: "10.210.0.11"},
		}
		return errors.Join(tx.Create(cluster), tx.Create(node), tx.Create(control.IngressNetwork()))
	})
	if err := errors.Join(err, control.EnsurePredefined(ctx, n.Store)); err != nil {
		return "", err
	}
	n.SetManagers(map[string]*swarmv1.ManagerStatus{NodeID: {Leader: true, Reachability: swarmv1.RaftMemberStatus_REACHABLE, Addr: "10.210.0.11:2377", RaftId: 1}})
	n.Set(node.Local{
		State: node.Active, NodeID: NodeID, NodeAddr: "10.210.0.11", Manager: true,
		Remotes: []*swarmv1.Peer{{NodeId: NodeID, Addr: "10.210.0.11:2377"}},
	}, nil)
	return NodeID, nil
}

// Join implements swarm.Node.
func (n *Node) Join(_ context.Context, r node.JoinRequest) error {
	n.Joined = r
	return n.managerError()
}

// Leave implements swarm.Node.
func (n *Node) Leave(_ context.Context, force bool) error {
	n.Left = force
	if n.Local().State == "" {
		return &kindError{errdefs.ErrUnavailable, "This node is not part of a swarm"}
	}
	n.Set(node.Local{}, nil)
	return nil
}

// Unlock implements swarm.Node.
func (n *Node) Unlock(_ context.Context, key string) error {
	n.Unlocked = key
	return n.managerError()
}

// Reconnect implements swarm.Node. No address answers.
func (n *Node) Reconnect(_ context.Context, addrs []string) ([]string, error) { return addrs, nil }

// Listen implements swarm.Node.
func (n *Node) Listen(_ context.Context, listen, advertise string) error {
	n.Moved = [2]string{listen, advertise}
	_, err := n.manager()
	return err
}

// ListenTemporarily implements swarm.Node.
func (n *Node) ListenTemporarily(_ context.Context, listen string) error {
	n.Temporary = listen
	_, err := n.manager()
	return err
}

func (n *Node) managerError() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.refusal
}

func (n *Node) manager() (*grpc.ClientConn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.refusal != nil:
		return nil, n.refusal
	case !n.local.Manager:
		return nil, ErrNoManager
	}
	return n.conn, nil
}

// Control implements swarm.Node.
func (n *Node) Control(context.Context) (swarmv1.ControlClient, error) {
	conn, err := n.manager()
	return swarmv1.NewControlClient(conn), err
}

// Watch implements swarm.Node.
func (n *Node) Watch(context.Context) (swarmv1.WatchClient, error) {
	conn, err := n.manager()
	return swarmv1.NewWatchClient(conn), err
}

// Logs implements swarm.Node.
func (n *Node) Logs(context.Context) (swarmv1.LogsClient, error) {
	conn, err := n.manager()
	return swarmv1.NewLogsClient(conn), err
}

// CA implements swarm.Node.
func (n *Node) CA(context.Context) (swarmv1.CAClient, error) {
	conn, err := n.manager()
	return swarmv1.NewCAClient(conn), err
}

// Volumes implements swarm.Node.
func (n *Node) Volumes(context.Context) (skepv1.VolumesClient, error) {
	conn, err := n.manager()
	return skepv1.NewVolumesClient(conn), err
}

// raft is a Raft cluster with a single member.
type raft struct{ *Node }

func (raft) Barrier(context.Context) error { return nil }
func (raft) CanRemove(uint64) error        { return nil }

func (r raft) Managers() map[string]*swarmv1.ManagerStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members
}

// logs is the Logs service.
type logs struct {
	swarmv1.UnimplementedLogsServer
	*Node
}

func (l logs) SubscribeLogs(r *swarmv1.SubscribeLogsRequest, reader grpc.ServerStreamingServer[swarmv1.SubscribeLogsMessage]) error {
	l.mu.Lock()
	output := l.output
	l.mu.Unlock()
	if output == nil {
		return nil
	}
	return output(r, reader)
}

// keys is a CA service that returns only the unlock key.
type keys struct {
	swarmv1.UnimplementedCAServer
	*Node
}

func (k keys) GetUnlockKey(context.Context, *swarmv1.GetUnlockKeyRequest) (*swarmv1.GetUnlockKeyResponse, error) {
	answer := &swarmv1.GetUnlockKeyResponse{}
	if c := k.Store.View().Clusters.Get(ClusterID); len(c.GetUnlockKeys()) > 0 {
		answer.UnlockKey = c.GetUnlockKeys()[0].GetKey()
	}
	return answer, nil
}

// CurrentView implements swarmapi.Node.
func (n *Node) CurrentView(context.Context) (*store.View, error) { return n.Store.View(), nil }
