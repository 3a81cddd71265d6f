//go:build linux

package swarm_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// TestLostManager carries out the procedure of docs/operating/disasters.md. The lost machine keeps running, and
// the test tries all that is on its disk: its certificate, the key of the root and the join tokens.
func TestLostManager(t *testing.T) {
	s := newCluster(t, 3)
	kept, lost, work := s.newNode(t, 1), s.newNode(t, 2), s.newNode(t, 3)
	kept.docker("swarm", "init", "--advertise-addr", kept.addr).ok(t)
	root := kept.rotateToKnownRoot(t)
	lost.join(t, kept, "manager")
	work.join(t, kept, "worker")
	kept.waitForMembers(t, map[string]string{kept.name: manager, lost.name: manager, work.name: worker})
	work.engine("volume", "create", "of-the-worker").ok(t)
	reachesWorker := func(from *node) bool {
		return strings.Contains(from.docker("volume", "ls").out, "of-the-worker")
	}
	eventually(t, func() error { return errorUnless(reachesWorker(lost), "the manager does not reach the worker") })

	disk := lost.copyState(t)
	token := kept.token(t, "manager")
	own := loadIdentity(t, disk)
	forged := catest.Identity(t, root, kept.nodeID(t), own.Subject().ClusterID, swarmv1.NodeRole_MANAGER)
	withOwn, withForged := kept.dialAs(t, own), kept.dialAs(t, forged)
	for power, err := range tryPowers(t, withOwn, forged.Subject()) {
		if err != nil {
			t.Fatalf("a manager cannot %s: %v", power, err)
		}
	}
	wantNoPowers := func(after string, conn *grpc.ClientConn) {
		t.Helper()
		for power, err := range tryPowers(t, conn, forged.Subject()) {
			if err == nil || status.Code(err) == codes.DeadlineExceeded {
				t.Errorf("after %s, the lost machine can %s: %v", after, power, err)
			}
		}
	}

	kept.docker("node", "demote", lost.name).ok(t)
	wantNoPowers("the demotion", withOwn)

	kept.docker("node", "rm", "--force", lost.name).ok(t)
	wantNoPowers("the removal", withOwn)
	// The machine returns with the disk that it had, as the leader of a swarm of its own.
	lost.kill(t)
	if err := errors.Join(os.RemoveAll(lost.state), os.Rename(disk, lost.state)); err != nil {
		t.Fatal(err)
	}
	recovery := s.Lab.Command(t.Context(), lost.name, s.Exe, "recover", "--state-dir", lost.state, "--apply")
	if out, err := recovery.CombinedOutput(); err != nil {
		t.Fatalf("recover: %v\n%s", err, out)
	}
	lost.start(t)

	// Only the rotation ends what the key of the root can do.
	if err := tryPowers(t, withForged, forged.Subject())["read the unlock key"]; err != nil {
		t.Fatalf("the forged certificate does not work, so this test shows nothing about it: %v", err)
	}
	kept.docker("swarm", "ca", "--rotate", "--detach").ok(t)
	wantNoPowers("the beginning of the rotation", withForged)
	eventually(t, func() error {
		rotated := kept.docker("swarm", "ca").ok(t)
		trusted := kept.docker("node", "inspect", "-f", "{{.Description.TLSInfo.TrustRoot}}", work.name).ok(t)
		old := strings.TrimSpace(string(root.Bundle()))
		return errorUnless(rotated != old && trusted == rotated, "the worker trusts the old root")
	})
	wantNoPowers("the rotation", kept.dialAs(t, own))
	wantNoPowers("the rotation", kept.dialAs(t, forged))

	eventually(t, func() error { return lost.docker("node", "ls").asError() })
	if reachesWorker(lost) {
		t.Error("the lost machine still reaches the worker's engine")
	}
	lost.docker("swarm", "leave", "--force").ok(t)
	lost.docker("swarm", "join", "--advertise-addr", lost.addr, "--token", token, kept.addr+":2377").
		wantError(t, "join token")
	kept.waitForMembers(t, map[string]string{kept.name: "Ready Active Leader", work.name: worker})
	eventually(t, func() error {
		return errorUnless(reachesWorker(kept), "the remaining manager does not reach the worker")
	})
}

func errorUnless(ok bool, text string) error {
	if ok {
		return nil
	}
	return errors.New(text)
}

// tryPowers makes calls that only managers may make, and returns their errors. victim is another manager.
func tryPowers(t *testing.T, conn *grpc.ClientConn, victim ca.Subject) map[string]error {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	forwarded := metadata.AppendToOutgoingContext(ctx, "redirect", "@", "forwarded_cert", "true",
		"forwarded_cert_cn", victim.NodeID, "forwarded_cert_org", victim.ClusterID, "forwarded_cert_ou", ca.ManagerName)
	tried, control := map[string]error{}, swarmv1.NewControlClient(conn)
	_, tried["read the unlock key"] = swarmv1.NewCAClient(conn).GetUnlockKey(ctx, &swarmv1.GetUnlockKeyRequest{})
	_, tried["read the join tokens"] = control.ListClusters(ctx, &swarmv1.ListClustersRequest{})
	_, tried["call as another manager"] = control.ListSecrets(forwarded, &swarmv1.ListSecretsRequest{})
	_, tried["report heartbeats"] = skepv1.NewHeartbeatsClient(conn).Record(ctx, &skepv1.RecordRequest{})
	tried["send raft messages"] = sendRaftMessages(ctx, conn)
	return tried
}

// sendRaftMessages sends an empty batch under a raft ID that no member has.
func sendRaftMessages(ctx context.Context, conn *grpc.ClientConn) error {
	client := skepv1.NewRaftTransportClient(conn)
	hello, err := client.Hello(ctx, &skepv1.HelloRequest{})
	if err != nil {
		return err
	}
	stream, err := client.Messages(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&skepv1.MessageBatch{From: 1, To: hello.GetRaftId()}) // Recv returns the error
	_, err = stream.Recv()
	return err
}

// rotateToKnownRoot gives the swarm a new root, so that the test has its key, as each manager does.
func (n *node) rotateToKnownRoot(t *testing.T) *ca.Root {
	t.Helper()
	root := catest.Root(t)
	cert, key := filepath.Join(t.TempDir(), "ca.crt"), filepath.Join(t.TempDir(), "ca.key")
	if err := errors.Join(os.WriteFile(cert, root.Bundle(), 0o600), os.WriteFile(key, root.Key(), 0o600)); err != nil {
		t.Fatal(err)
	}
	n.docker("swarm", "ca", "--rotate", "--quiet", "--ca-cert", cert, "--ca-key", key).ok(t)
	return root
}

// copyState returns a copy of the state directory of a manager that changes nothing at present.
func (n *node) copyState(t *testing.T) string {
	t.Helper()
	copied := n.state + "-copy"
	if out, err := exec.Command("cp", "-a", n.state, copied).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
	return copied
}

func loadIdentity(t *testing.T, state string) *ca.Identity {
	t.Helper()
	files, err := ca.OpenFiles(filepath.Join(state, "certificates"))
	if err != nil {
		t.Fatal(err)
	}
	identity, err := files.Load(nil)
	if err != nil {
		t.Fatal(err)
	}
	return identity
}

func (n *node) nodeID(t *testing.T) string {
	t.Helper()
	return n.docker("node", "inspect", "-f", "{{.ID}}", n.name).ok(t)
}

// dialAs connects to the manager's port from the lab's LAN, with a certificate.
func (n *node) dialAs(t *testing.T, identity *ca.Identity) *grpc.ClientConn {
	t.Helper()
	config := identity.ClientTLS(ca.ManagerName)
	config.VerifyConnection = nil // so that only the manager can refuse
	addr := netip.AddrPortFrom(netip.MustParseAddr(n.addr), 2377)
	inLab := func(ctx context.Context, _ string) (net.Conn, error) { return n.cluster.Lab.Dial(ctx, addr) }
	conn, err := rpc.Dial(addr.String(), config, grpc.WithContextDialer(inLab))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
