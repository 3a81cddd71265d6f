package manager

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/enroll"
	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
)

// session opens a session, and returns a function that waits for its end.
func (p *pair) session(conn *grpc.ClientConn, forwardFor string) (end func() error) {
	p.t.Helper()
	ctx := p.ctx()
	if forwardFor != "" {
		ctx = forwardedFor(ctx, forwardFor, ca.WorkerName)
	}
	var stream grpc.ServerStreamingClient[swarmv1.SessionMessage]
	until(p.t, "a session has begun", func() bool {
		var err error
		if stream, err = swarmv1.NewDispatcherClient(conn).Session(ctx, &swarmv1.SessionRequest{}); err == nil {
			_, err = stream.Recv()
		}
		return err == nil
	})
	return func() error {
		for {
			if _, err := stream.Recv(); err != nil {
				return err
			}
		}
	}
}

func TestDemotion_endsTheSessionsThatTheManagerForwards(t *testing.T) {
	p := foundPair(t)
	p.node("worker", workerRole)
	end := p.session(p.leader.dial(p.node("lost", managerRole)), "worker")
	p.demote("lost")
	if err := end(); status.Code(err) != codes.Unavailable {
		t.Errorf("the session ended with %v, want an error that makes the worker try another manager", err)
	}
}

func TestDemotion_endsRaftStreamsOfAManagerThatIsNoMember(t *testing.T) {
	p := foundPair(t)
	lost := p.node("lost", managerRole)
	var send []func() error
	for _, m := range p.both() {
		stream, err := skepv1.NewRaftTransportClient(m.dial(lost)).Messages(p.ctx())
		if err != nil {
			t.Fatal(err)
		}
		send = append(send, func() error {
			_ = stream.Send(&skepv1.MessageBatch{From: 1, To: m.raftID()})
			_, err := stream.Recv()
			return err
		})
	}
	check := func(want codes.Code) {
		t.Helper()
		for _, f := range send {
			if err := f(); status.Code(err) != want {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	}
	check(codes.OK)
	p.demote("lost")
	check(codes.PermissionDenied)
}

// loseQuorum stops the leader, and restarts the follower with a fast clock.
func (p *pair) loseQuorum() {
	p.t.Helper()
	for _, m := range []*running{p.follower, p.leader} {
		m.stop()
		if err := m.result(); err != nil {
			p.t.Fatal(err)
		}
	}
	cfg := p.follower.cfg
	cfg.Tick, cfg.ElectionTicks = time.Millisecond, 10
	p.follower = run(p.t, cfg)
	p.follower.awaitReady()
	until(p.t, "an election has failed", func() bool { return !p.follower.raft.node.Load().Status().Quorum })
}

// A manager without a leader must admit senders that it does not know: one may be the new leader.
func TestRaft_withoutALeaderAdmitsOnlyCertificatesThatMayBeNewer(t *testing.T) {
	p := foundPair(t)
	demoted := p.node("demoted", managerRole)
	p.demote("demoted")
	p.node("promoted", workerRole)
	p.loseQuorum()
	for identity, want := range map[*ca.Identity]codes.Code{
		demoted:                           codes.PermissionDenied,
		p.signed("promoted", managerRole): codes.OK,
		p.signed("joined", managerRole):   codes.OK,
	} {
		request := &swarmv1.ProcessRaftMessageRequest{Message: raftMessage(t, 1, p.follower)}
		_, err := swarmv1.NewRaftClient(p.follower.dial(identity)).ProcessRaftMessage(p.ctx(), request)
		if status.Code(err) != want {
			t.Errorf("%s: got %v, want %v", identity.Subject().NodeID, err, want)
		}
	}
}

// tunnel opens a control connection, and returns a function that waits until it is closed.
func (m *running) tunnel(as *ca.Identity) (closed func() bool) {
	m.t.Helper()
	config := as.ClientTLS(ca.ManagerName)
	config.NextProtos, config.VerifyConnection = []string{tunnel.Protocol}, nil
	conn, err := tls.Dial("tcp", *m.bound.Load(), config)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = conn.Close() })
	_, _ = io.WriteString(conn, "line\n")
	return func() bool {
		_ = conn.SetReadDeadline(time.Now().Add(testTimeout))
		_, err := conn.Read(make([]byte, 1)) // a heartbeat would arrive after ten seconds
		return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	}
}

func TestRemoval_closesOpenConnections(t *testing.T) {
	p := foundPair(t)
	lost := p.node("lost", managerRole)
	closed := p.follower.tunnel(lost)
	stream, err := skepv1.NewRaftTransportClient(p.follower.dial(lost)).Messages(p.ctx())
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(&skepv1.MessageBatch{From: 1, To: p.follower.raftID()})
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	p.remove("lost")
	if !closed() {
		t.Fatal("the tunnel is still open")
	}
	if _, err := stream.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream ended with %v, want a closed connection", err)
	}
}

// beginRotation starts a rotation of the root, which waits for the node "slow" until finish is called.
// The managers have no agents, so it does not wait for them.
func (p *pair) beginRotation() (finish func()) {
	p.t.Helper()
	slow := p.node("slow", workerRole)
	p.changeNode("slow", func(n *swarmv1.Node) { n.Description = &swarmv1.NodeDescription{TlsInfo: slow.TLSInfo()} })
	cluster := func() *swarmv1.Cluster { return p.leader.store.View().Clusters.Get("cluster") }
	client := swarmv1.NewControlClient(p.leader.connect())
	until(p.t, "the rotation has begun", func() bool {
		spec := proto.CloneOf(cluster().GetSpec())
		spec.CaConfig.ForceRotate++
		_, err := client.UpdateCluster(p.ctx(), &swarmv1.UpdateClusterRequest{
			ClusterId: "cluster", ClusterVersion: cluster().GetMeta().GetVersion(), Spec: spec,
		})
		return err == nil
	})
	p.replicate()
	return func() {
		p.remove("slow")
		until(p.t, "the rotation has ended", func() bool { return cluster().GetRootCa().GetRootRotation() == nil })
		p.replicate()
	}
}

// renew requests a certificate, and discards it as if the response were lost.
func (p *pair) renew(conn *grpc.ClientConn, md ...string) error {
	csr, _, err := ca.NewRequest()
	if err != nil {
		p.t.Fatal(err)
	}
	ctx := metadata.AppendToOutgoingContext(p.ctx(), md...)
	_, err = swarmv1.NewNodeCAClient(conn).IssueNodeCertificate(ctx, &swarmv1.IssueNodeCertificateRequest{Csr: csr})
	return err
}

func (p *pair) getRoot(conn *grpc.ClientConn) error {
	_, err := swarmv1.NewCAClient(conn).GetRootCACertificate(p.ctx(), &swarmv1.GetRootCACertificateRequest{})
	return err
}

func TestRotation_revokesCertificatesThatAreNotOnRecordAtItsBeginning(t *testing.T) {
	p := foundPair(t)
	worker := p.node("worker", workerRole)
	p.node("manager", managerRole)
	forged := []*ca.Identity{
		p.signed("worker", workerRole), p.signed("manager", managerRole), p.signed("new", managerRole),
	}
	end := p.session(p.follower.dial(forged[0]), "")
	closed := p.leader.tunnel(forged[0])
	p.beginRotation()
	if !closed() || !p.follower.tunnel(forged[0])() {
		t.Fatal("a forged certificate has a tunnel")
	}
	if err := end(); status.Code(err) != codes.Unavailable {
		t.Errorf("the session of a forged certificate ended with %v, want a closed connection", err)
	}
	for where, m := range p.both() {
		for _, identity := range forged {
			if err := p.getRoot(m.dial(identity)); err == nil {
				t.Errorf("the %s accepts a forged certificate of %s", where, identity.Subject().NodeID)
			}
		}
		for range 2 {
			if err := p.renew(m.dial(worker)); err != nil {
				t.Errorf("the real worker cannot renew at the %s: %v", where, err)
			}
		}
	}
}

// A follower may forward a request a moment before it learns of the rotation.
func TestRotation_leaderRenewsOnlyCertificatesOnRecord(t *testing.T) {
	p := foundPair(t)
	p.node("worker", workerRole)
	p.beginRotation()
	forged := ca.FingerprintOf(p.signed("worker", workerRole).Chain())
	md, _ := metadata.FromOutgoingContext(forwardedFor(p.ctx(), "worker", ca.WorkerName))
	pairs := []string{"forwarded_cert_fingerprint", string(forged)}
	for key, values := range md {
		pairs = append(pairs, key, values[0])
	}
	if err := p.renew(p.leader.dial(p.follower.cfg.Identity), pairs...); status.Code(err) != codes.Unauthenticated {
		t.Errorf("got %v, want %v", err, codes.Unauthenticated)
	}
}

func TestRotation_endsTheOldRoot(t *testing.T) {
	p := foundPair(t)
	renewed, down := p.node("renewed", workerRole), p.node("down", workerRole)
	demoted := p.node("demoted", managerRole)
	p.changeNode("demoted", func(n *swarmv1.Node) { n.Role, n.Spec.DesiredRole = workerRole, workerRole })
	closed := p.follower.tunnel(renewed)
	finish := p.beginRotation()
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	_, chain, err := enroll.Request(p.ctx(), p.follower.dial(renewed), csr, "", swarmv1.NodeSpec_ACTIVE)
	if err != nil {
		t.Fatal(err)
	}
	current, err := ca.NewIdentity(chain, key, p.root.Bundle())
	if err != nil {
		t.Fatal(err)
	}
	finish()
	// Until the node reports its new certificate, it may have missed that.
	for _, held := range []*ca.Identity{renewed, current} {
		description := &swarmv1.NodeDescription{TlsInfo: held.TLSInfo()}
		p.changeNode("renewed", func(n *swarmv1.Node) { n.Description = description })
	}
	if !closed() {
		t.Error("a connection with a certificate of the old root is still open")
	}
	for name, row := range map[string]struct {
		identity *ca.Identity
		accepted bool
	}{
		"a new certificate":                       {current, true},
		"the certificate of a node that was down": {down, true},
		"a certificate that was replaced":         {renewed, false},
		"the certificate of a demoted manager":    {demoted, false},
		"a forged certificate":                    {p.signed("down", workerRole), false},
	} {
		for where, m := range p.both() {
			if err := p.getRoot(m.dial(row.identity)); (err == nil) != row.accepted {
				t.Errorf("%s at the %s: got %v", name, where, err)
			}
		}
	}
}

// A follower that missed the change of a rotation's target knows neither the leader's root nor its
// certificate.
func TestRotation_isIgnoredForManagersByOneWithoutAQuorum(t *testing.T) {
	p := foundPair(t)
	p.node("manager", managerRole)
	p.beginRotation()
	p.loseQuorum()
	hello := func(as *ca.Identity) error {
		conn := p.follower.dial(as)
		defer conn.Close()
		_, err := skepv1.NewRaftTransportClient(conn).Hello(p.ctx(), &skepv1.HelloRequest{})
		return err
	}
	if err := hello(p.signed("manager", managerRole)); err != nil {
		t.Errorf("another manager is refused: %v", err)
	}
	if err := hello(p.signed("slow", workerRole)); status.Code(err) == codes.PermissionDenied {
		t.Errorf("a forged certificate of a worker was authenticated: %v", err)
	}
}
