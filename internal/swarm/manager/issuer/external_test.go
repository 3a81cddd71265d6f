package issuer_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// cfssl is an external CA that has the key of a root certificate. It signs all requests of
// managers.
type cfssl struct {
	t      *testing.T
	root   *ca.Root
	url    string
	refuse atomic.Bool // rejects requests
	broken atomic.Bool // returns errors
}

func newCFSSL(t *testing.T, s *swarm, root *ca.Root) *cfssl {
	t.Helper()
	c := &cfssl{t: t, root: root}
	server := httptest.NewUnstartedServer(c)
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	chain := must(root.Sign(csr, ca.Subject{NodeID: "localhost", ClusterID: "external"}, 0))(t)
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(s.root.Bundle())
	clients.AppendCertsFromPEM(root.Bundle())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(chain, key))(t)}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients}
	server.StartTLS()
	t.Cleanup(server.Close)
	c.url = strings.Replace(server.URL, "127.0.0.1", "localhost", 1) + "/api/v1/cfssl/sign"
	return c
}

func (c *cfssl) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		CSR     string `json:"certificate_request"`
		Hosts   []string
		Profile string
		Subject struct {
			CN    string
			Names []struct{ O, OU string }
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		c.t.Error(err)
	}
	answer := map[string]any{"success": false, "errors": []any{map[string]any{"code": 1, "message": "policy"}}}
	switch {
	case c.broken.Load():
		w.WriteHeader(http.StatusBadGateway)
		return
	case c.refuse.Load():
	case request.Profile == "CA":
		answer = map[string]any{"success": true, "result": map[string]any{"certificate": string(c.signCSR(request.CSR))}}
	default:
		s := ca.Subject{NodeID: request.Subject.CN, ClusterID: request.Subject.Names[0].O}
		if request.Subject.Names[0].OU == ca.ManagerName {
			s.Role = swarmv1.NodeRole_MANAGER
		}
		chain, err := c.root.Sign([]byte(request.CSR), s, 0)
		if err != nil {
			c.t.Error(err)
		}
		if strings.Join(request.Hosts, ",") != strings.Join(s.Names(), ",") {
			c.t.Errorf("got a request for the names %v, want %v", request.Hosts, s.Names())
		}
		answer = map[string]any{"success": true, "errors": []any{}, "result": map[string]any{"certificate": string(chain)}}
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		c.t.Error(err)
	}
}

func (c *cfssl) signCSR(csr string) []byte {
	request := must(ca.ParseRequest([]byte(csr)))(c.t)
	block, _ := pem.Decode(c.root.Key())
	key := must(x509.ParsePKCS8PrivateKey(block.Bytes))(c.t)
	issuer := must(ca.ParseCertificates(c.root.Bundle()))(c.t)[0]
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), RawSubject: request.RawSubject, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}
	der := must(x509.CreateCertificate(rand.Reader, template, issuer, request.PublicKey, key))(c.t)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func (c *cfssl) config(force uint64) *swarmv1.CAConfig {
	return &swarmv1.CAConfig{
		SigningCaCert: c.root.Bundle(), ForceRotate: force,
		ExternalCas: []*swarmv1.ExternalCA{{Url: c.url, CaCert: c.root.Bundle()}},
	}
}

// The swarm rotates to a root whose key only the external CA has, and back to one of its own.
func TestExternalCA_signsForARootWhoseKeyOnlyItHas(t *testing.T) {
	s := newSwarm(t)
	external := newCFSSL(t, s, must(ca.CreateRoot())(t))
	nodes := append(joinMany(s, s.cluster().GetRootCa().GetJoinTokens().GetWorker(), 5), s.firstNode())
	s.run()
	s.live(nodes)
	if err := s.updateSpec(external.config(1)); err != nil {
		t.Fatal(err)
	}
	s.awaitRotation()
	root := s.cluster().GetRootCa()
	if len(root.GetCaKey()) != 0 || !sameText(root.GetCaCert(), external.root.Bundle()) {
		t.Error("the swarm's root is not the one of the external CA")
	}
	if _, err := s.join(root.GetJoinTokens().GetManager()); err != nil {
		t.Errorf("join: %v", err)
	}

	if err := s.updateSpec(&swarmv1.CAConfig{ForceRotate: 1}); err == nil {
		t.Error("an update that removes the only CA with a key was accepted")
	}
	next := external.config(2)
	next.SigningCaCert = nil
	if err := s.updateSpec(next); err != nil {
		t.Fatal(err)
	}
	s.awaitRotation()
	if len(s.cluster().GetRootCa().GetCaKey()) == 0 {
		t.Error("the swarm has no CA key after the return to its own CA")
	}
}

func sameText(a, b []byte) bool { return string(a) == string(b) }

func TestExternalCA_refusalReachesTheNode(t *testing.T) {
	s := newSwarm(t)
	external := newCFSSL(t, s, s.root)
	external.refuse.Store(true)
	s.changeCluster(func(c *swarmv1.Cluster) {
		c.Spec = &swarmv1.ClusterSpec{CaConfig: &swarmv1.CAConfig{ExternalCas: []*swarmv1.ExternalCA{{Url: external.url}}}}
	})
	s.run()
	if _, err := s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()); err == nil {
		t.Error("a node joined although the external CA refused its certificate")
	}
	var failed *swarmv1.Node
	s.await("a node with a refused certificate", func(v *store.View) bool {
		for node := range v.Nodes.All() {
			if node.GetCertificate().GetStatus().GetState() == swarmv1.IssuanceStatus_FAILED {
				failed = node
			}
		}
		return failed != nil
	})
	if text := failed.GetCertificate().GetStatus().GetErr(); !strings.Contains(text, "policy") {
		t.Errorf("the node's certificate has the error %q, want that of the external CA", text)
	}
}

func TestExternalCA_signsLaterAfterAnOutage(t *testing.T) {
	s := newSwarm(t)
	external := newCFSSL(t, s, s.root)
	external.broken.Store(true)
	s.changeCluster(func(c *swarmv1.Cluster) {
		c.Spec = &swarmv1.ClusterSpec{CaConfig: &swarmv1.CAConfig{ExternalCas: []*swarmv1.ExternalCA{{Url: external.url}}}}
	})
	s.run()
	csr, _, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	issued := must(s.issuer.IssueNodeCertificate(t.Context(), &swarmv1.IssueNodeCertificateRequest{
		Csr: csr, Token: s.cluster().GetRootCa().GetJoinTokens().GetWorker()}))(t)
	if state := s.store.View().Nodes.Get(issued.GetNodeId()).GetCertificate().GetStatus().GetState(); state != swarmv1.IssuanceStatus_PENDING {
		t.Errorf("the certificate's state is %s, want PENDING", state)
	}
	external.broken.Store(false)
	s.changeCluster(func(*swarmv1.Cluster) {}) // triggers a retry without the delay
	s.await("the certificate", func(v *store.View) bool {
		return v.Nodes.Get(issued.GetNodeId()).GetCertificate().GetStatus().GetState() == swarmv1.IssuanceStatus_ISSUED
	})
}

// If the root has changed, managers accept the node only because its old certificate is in the
// store.
func TestExternalCA_refusalKeepsTheOldCertificate(t *testing.T) {
	s := newSwarm(t)
	worker := must(s.join(s.cluster().GetRootCa().GetJoinTokens().GetWorker()))(t)
	external := newCFSSL(t, s, s.root)
	external.refuse.Store(true)
	s.changeCluster(func(c *swarmv1.Cluster) {
		c.Spec = &swarmv1.ClusterSpec{CaConfig: &swarmv1.CAConfig{ExternalCas: []*swarmv1.ExternalCA{{Url: external.url}}}}
	})
	csr, _, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	ctx := rpc.WithCaller(t.Context(), rpc.Caller{NodeID: worker.id()})
	must(s.issuer.IssueNodeCertificate(ctx, &swarmv1.IssueNodeCertificateRequest{Csr: csr}))(t)
	check := func(want swarmv1.IssuanceStatus_State) {
		t.Helper()
		c := s.store.View().Nodes.Get(worker.id()).GetCertificate()
		if c.GetStatus().GetState() != want || !sameText(c.GetCertificate(), worker.identity.Chain()) {
			t.Errorf("got the certificate status %s, want %s; the stored certificate is %q", c.GetStatus(), want, c.GetCertificate())
		}
	}
	check(swarmv1.IssuanceStatus_RENEW)
	s.run()
	s.await("the refusal of the certificate", func(v *store.View) bool {
		return v.Nodes.Get(worker.id()).GetCertificate().GetStatus().GetState() != swarmv1.IssuanceStatus_RENEW
	})
	check(swarmv1.IssuanceStatus_FAILED)
}
