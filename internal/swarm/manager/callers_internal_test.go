package manager

import (
	"context"
	"crypto/tls"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	managerRole = swarmv1.NodeRole_MANAGER
	workerRole  = swarmv1.NodeRole_WORKER
)

// pair is a swarm of two managers, which tests call as other nodes.
type pair struct {
	t                *testing.T
	root             *ca.Root
	leader, follower *running
}

func foundPair(t *testing.T) *pair {
	t.Helper()
	t.Parallel()
	p := &pair{t: t, root: catest.Root(t)}
	p.leader = found(t, p.root)
	p.follower = run(t, config(t, p.root, "second", p.leader))
	p.follower.awaitReady()
	p.replicate()
	return p
}

func (p *pair) both() map[string]*running {
	return map[string]*running{"leader": p.leader, "follower": p.follower}
}

// replicate waits until the follower has what the leader has now.
func (p *pair) replicate() {
	p.t.Helper()
	applied := p.leader.raft.node.Load().Status().Applied
	until(p.t, "the follower has caught up", func() bool {
		return p.follower.raft.node.Load().Status().Applied >= applied && p.follower.hasLeader()
	})
}

// signed returns a certificate of the first root, of which the managers have no record.
func (p *pair) signed(id string, role swarmv1.NodeRole) *ca.Identity {
	return catest.Identity(p.t, p.root, id, "cluster", role)
}

// node returns the certificate of a new node of the swarm.
func (p *pair) node(id string, role swarmv1.NodeRole) *ca.Identity {
	identity := p.signed(id, role)
	p.leader.record(identity)
	p.replicate()
	return identity
}

func (p *pair) changeNode(id string, change func(*swarmv1.Node)) {
	p.t.Helper()
	err := p.leader.store.Update(p.t.Context(), func(tx *store.Tx) error {
		node := proto.CloneOf(tx.Nodes.Get(id))
		change(node)
		return tx.Update(node)
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.replicate()
}

// demote does what `docker node demote` does. The node's role changes only seconds later.
func (p *pair) demote(id string) {
	p.changeNode(id, func(n *swarmv1.Node) { n.Spec.DesiredRole = workerRole })
}

func (p *pair) remove(id string) {
	p.t.Helper()
	request := &swarmv1.RemoveNodeRequest{NodeId: id, Force: true}
	if _, err := swarmv1.NewControlClient(p.leader.connect()).RemoveNode(p.ctx(), request); err != nil {
		p.t.Fatal(err)
	}
	p.replicate()
}

func (p *pair) ctx() context.Context {
	ctx, cancel := context.WithTimeout(p.t.Context(), testTimeout)
	p.t.Cleanup(cancel)
	return ctx
}

// dial connects to m with the certificate of as, or without one if that is nil.
func (m *running) dial(as *ca.Identity) *grpc.ClientConn {
	m.t.Helper()
	config := &tls.Config{NextProtos: []string{"h2"}}
	if as != nil {
		config = as.ClientTLS(ca.ManagerName)
	}
	config.InsecureSkipVerify, config.VerifyConnection = true, nil // only the server's checks are tested
	conn, err := rpc.Dial(*m.bound.Load(), config)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// forwardedFor returns a copy of ctx with the metadata of calls that are forwarded for a node.
func forwardedFor(ctx context.Context, id, role string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "redirect", "@", "forwarded_cert", "true",
		"forwarded_cert_cn", id, "forwarded_cert_org", "cluster", "forwarded_cert_ou", role)
}

func (m *running) raftID() uint64 { return m.raft.node.Load().Status().RaftID }

// raftMessage returns a message that has no effect if it is admitted.
func raftMessage(t *testing.T, from uint64, to *running) []byte {
	t.Helper()
	data, err := proto.Marshal(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &from, To: new(to.raftID())})
	if err != nil {
		t.Fatal(err)
	}
	return data
}
