package ca_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"
	"testing"

	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

func newIdentity(t testing.TB, root *ca.Root, s ca.Subject) *ca.Identity {
	t.Helper()
	chain, key := issue(t, root, s, 0)
	return must(ca.NewIdentity(chain, key, root.Bundle()))(t)
}

// handshake connects client to server and returns the connection states and errors of both ends.
func handshake(t *testing.T, server, client *tls.Config) (atServer, atClient tls.ConnectionState, serverErr, clientErr error) {
	t.Helper()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		raw, err := listener.Accept()
		if err != nil {
			serverErr = err
			return
		}
		defer raw.Close()
		conn := tls.Server(raw, server)
		if serverErr = conn.Handshake(); serverErr == nil {
			atServer = conn.ConnectionState()
			_, _ = conn.Write([]byte("k"))
		}
	}()
	raw := must(net.Dial("tcp", listener.Addr().String()))(t)
	defer raw.Close()
	conn := tls.Client(raw, client)
	if clientErr = conn.Handshake(); clientErr == nil {
		atClient = conn.ConnectionState()
		// In TLS 1.3 the server verifies the client's certificate after the client's handshake has
		// completed.
		_, clientErr = conn.Read(make([]byte, 1))
	}
	_ = raw.Close()
	<-done
	return atServer, atClient, serverErr, clientErr
}

func TestTLS_authenticatesBothEnds(t *testing.T) {
	root := newRoot(t)
	server, client := newIdentity(t, root, manager), newIdentity(t, root, worker)
	for _, name := range []string{ca.ManagerName, ca.CAName, manager.NodeID} {
		atServer, atClient, serverErr, clientErr := handshake(t, server.ServerTLS(), client.ClientTLS(name))
		if serverErr != nil || clientErr != nil {
			t.Fatalf("%s: %v, %v", name, serverErr, clientErr)
		}
		if s, ok := ca.PeerSubject(atServer); !ok || s != worker {
			t.Errorf("the server sees %+v", s)
		}
		if s, ok := ca.PeerSubject(atClient); !ok || s != manager {
			t.Errorf("the client sees %+v", s)
		}
		if atServer.NegotiatedProtocol != "h2" {
			t.Errorf("agreed on protocol %q", atServer.NegotiatedProtocol)
		}
	}
}

func TestTLS_acceptsJoiningNodesWithoutACertificate(t *testing.T) {
	root := newRoot(t)
	server := newIdentity(t, root, manager)
	for _, roots := range [][]byte{nil, root.Bundle()} {
		atServer, _, serverErr, clientErr := handshake(t, server.ServerTLS(), must(catest.JoiningTLS(roots))(t))
		if _, known := ca.PeerSubject(atServer); serverErr != nil || clientErr != nil || known {
			t.Errorf("server error %v, client error %v, peer has a certificate: %t; want no errors and no certificate", serverErr, clientErr, known)
		}
	}
}

func TestJoining_verifiesEarlierConnections(t *testing.T) {
	root, other := newRoot(t), newRoot(t)
	server := newIdentity(t, root, manager)
	for name, row := range map[string]struct {
		trust *ca.Root
		good  bool
	}{"the manager": {root, true}, "somebody between": {other, false}} {
		var joining ca.Joining
		if _, _, serverErr, clientErr := handshake(t, server.ServerTLS(), joining.TLS()); serverErr != nil || clientErr != nil {
			t.Fatalf("%v, %v", serverErr, clientErr)
		}
		if err := joining.Trust(row.trust.Bundle()); (err == nil) != row.good {
			t.Errorf("Trust in %s: unexpected result %v", name, err)
		}
		if _, _, _, err := handshake(t, server.ServerTLS(), joining.TLS()); (err == nil) != row.good {
			t.Errorf("second connection to %s: unexpected result %v", name, err)
		}
	}
}

func TestTLS_rejectsOtherSwarmsAndRoles(t *testing.T) {
	root, other := newRoot(t), newRoot(t)
	server, client := newIdentity(t, root, manager), newIdentity(t, root, worker)
	if _, _, _, err := handshake(t, server.ServerTLS(), newIdentity(t, other, worker).ClientTLS(ca.ManagerName)); err == nil {
		t.Error("a client accepted the manager of another swarm")
	}
	if _, _, _, err := handshake(t, server.ServerTLS(), client.ClientTLS("othernode")); err == nil {
		t.Error("a client that expects another node accepted this manager")
	}
	if _, _, _, err := handshake(t, client.ServerTLS(), client.ClientTLS(ca.ManagerName)); err == nil {
		t.Error("a client that expects a manager accepted a worker")
	}
	if _, _, _, err := handshake(t, server.ServerTLS(), must(catest.JoiningTLS(other.Bundle()))(t)); err == nil {
		t.Error("a joining node accepted the manager of another swarm")
	}
	chain, key := issue(t, other, worker, 0)
	stranger := must(catest.JoiningTLS(root.Bundle()))(t)
	stranger.Certificates = []tls.Certificate{must(tls.X509KeyPair(chain, key))(t)}
	if _, _, err, _ := handshake(t, server.ServerTLS(), stranger); err == nil {
		t.Error("the server accepted a node of another swarm")
	}
}

func TestIdentity_replacementAppliesToExistingConfigurations(t *testing.T) {
	before, after := newRoot(t), newRoot(t)
	server, client := newIdentity(t, before, manager), newIdentity(t, before, worker)
	serverTLS, clientTLS := server.ServerTLS().Clone(), client.ClientTLS(ca.ManagerName).Clone()
	changed := client.Changed()
	for identity, subject := range map[*ca.Identity]ca.Subject{server: manager, client: worker} {
		chain, key := issue(t, after, subject, 0)
		if err := identity.Replace(chain, key, before.Bundle()); err == nil {
			t.Error("Replace accepted a certificate that its own roots can't verify")
		}
		if err := identity.Replace(chain, key, after.Bundle()); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-changed:
	default:
		t.Error("Changed was not closed")
	}
	_, atClient, serverErr, clientErr := handshake(t, serverTLS, clientTLS)
	if serverErr != nil || clientErr != nil {
		t.Fatalf("%v, %v", serverErr, clientErr)
	}
	if _, err := atClient.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: pool(after), DNSName: ca.ManagerName}); err != nil {
		t.Errorf("the server still uses its old certificate: %v", err)
	}
	if err := client.ReplaceRoots(before.Bundle()); err == nil {
		t.Error("ReplaceRoots accepted roots that can't verify the certificate")
	}
}

// At the end of a root rotation, nodes renew their certificate and learn the new root concurrently.
func TestIdentity_losesNoCertificateWhenRootsChange(t *testing.T) {
	root := newRoot(t)
	identity := newIdentity(t, root, worker)
	for range 100 {
		chain, key := issue(t, root, worker, 0)
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := identity.ReplaceRoots(root.Bundle()); err != nil {
				t.Error(err)
			}
		})
		if err := identity.Replace(chain, key, root.Bundle()); err != nil {
			t.Error(err)
		}
		wg.Wait()
		if !bytes.Equal(identity.Chain(), chain) {
			t.Fatal("a change of the roots restored the previous certificate")
		}
	}
}

func pool(root *ca.Root) *x509.CertPool {
	p := x509.NewCertPool()
	p.AppendCertsFromPEM(root.Bundle())
	return p
}

func TestSetTrusted_acceptsCertificatesThatTheRootsDontVerify(t *testing.T) {
	before, after := newRoot(t), newRoot(t)
	server := newIdentity(t, after, manager)
	late, forged := newIdentity(t, before, worker), newIdentity(t, before, worker)
	// The server's certificate chains to both roots, like that of a manager renewed during a
	// rotation.
	cross := must(before.CrossSign(after))(t)
	between := must(ca.LoadRoot(before.Bundle(), after.Bundle(), after.Key(), cross))(t)
	chain, key := issue(t, between, manager, 0)
	if err := server.Replace(chain, key, after.Bundle()); err != nil {
		t.Fatal(err)
	}
	_, known := late.Validity()
	if _, _, err, _ := handshake(t, server.ServerTLS(), late.ClientTLS(ca.ManagerName)); err == nil {
		t.Error("the server accepted an unverified certificate without a callback")
	}
	var asked []*x509.Certificate
	answer := true
	server.SetTrusted(func(leaf *x509.Certificate) bool {
		asked = append(asked, leaf)
		return answer
	})
	atServer, _, serverErr, clientErr := handshake(t, server.ServerTLS(), late.ClientTLS(ca.ManagerName))
	if s, ok := ca.PeerSubject(atServer); serverErr != nil || clientErr != nil || !ok || s != worker {
		t.Errorf("server error %v, client error %v, peer is %+v", serverErr, clientErr, s)
	}
	if len(asked) != 1 || !asked[0].NotAfter.Equal(known) {
		t.Errorf("the callback was called for %d certificates, want 1: the peer's", len(asked))
	}
	answer = false
	if _, _, err, _ := handshake(t, server.ServerTLS(), forged.ClientTLS(ca.ManagerName)); err == nil {
		t.Error("the server accepted a certificate that the callback rejected")
	}
}

// A manager's certificate may have been stolen, which may be why the root was rotated.
func TestSetTrusted_isRemovedWhenTheNodeBecomesAWorker(t *testing.T) {
	before, after := newRoot(t), newRoot(t)
	old := newIdentity(t, before, manager)
	former := newIdentity(t, after, ca.Subject{NodeID: "former", ClusterID: manager.ClusterID, Role: manager.Role})
	all := func(*x509.Certificate) bool { return true }
	old.SetTrusted(all)
	former.SetTrusted(all)
	if _, _, _, err := handshake(t, old.ServerTLS(), former.ClientTLS(ca.ManagerName)); err != nil {
		t.Errorf("a manager rejected a certificate that its callback accepts: %v", err)
	}
	chain, key := issue(t, after, worker, 0)
	if err := former.Replace(chain, key, after.Bundle()); err != nil {
		t.Fatal(err)
	}
	if _, _, _, err := handshake(t, old.ServerTLS(), former.ClientTLS(ca.ManagerName)); err == nil {
		t.Error("a demoted manager still uses the callback")
	}
}
