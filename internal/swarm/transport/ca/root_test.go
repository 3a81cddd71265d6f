package ca_test

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

var (
	worker  = ca.Subject{NodeID: "nodeworker", ClusterID: "cluster", Role: swarmv1.NodeRole_WORKER}
	manager = ca.Subject{NodeID: "nodemanager", ClusterID: "cluster", Role: swarmv1.NodeRole_MANAGER}
)

func must[T any](v T, err error) func(t testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func newRoot(t testing.TB) *ca.Root {
	t.Helper()
	return must(ca.CreateRoot())(t)
}

// issue returns a certificate signed by root, and its key.
func issue(t testing.TB, root *ca.Root, s ca.Subject, validity time.Duration) (chain, key []byte) {
	t.Helper()
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	return must(root.Sign(csr, s, validity))(t), key
}

func TestCreateRoot_hasTheFieldsThatEnginesRequire(t *testing.T) {
	root := newRoot(t)
	certs := must(ca.ParseCertificates(root.Bundle()))(t)
	if len(certs) != 1 {
		t.Fatalf("the bundle has %d certificates, want 1", len(certs))
	}
	cert := certs[0]
	if cert.Subject.String() != "CN=swarm-ca" || cert.SignatureAlgorithm != x509.ECDSAWithSHA256 || !cert.IsCA ||
		cert.KeyUsage != x509.KeyUsageCertSign|x509.KeyUsageCRLSign || len(cert.SerialNumber.Bytes()) != 20 || cert.MaxPathLen != -1 {
		t.Errorf("subject %s, %s, authority %t, usage %b, serial %x, path %d", cert.Subject, cert.SignatureAlgorithm, cert.IsCA, cert.KeyUsage, cert.SerialNumber, cert.MaxPathLen)
	}
	if d := cert.NotAfter.Sub(cert.NotBefore); d != 630_720_000*time.Second+5*time.Minute {
		t.Errorf("the root certificate is valid for %s, want 20 years", d)
	}
	if err := cert.CheckSignatureFrom(cert); err != nil {
		t.Error(err)
	}
	if !strings.HasPrefix(root.Digest(), "sha256:") || len(root.Digest()) != 71 {
		t.Errorf("digest %s", root.Digest())
	}
}

func TestSign_setsTheFieldsThatEnginesExpect(t *testing.T) {
	root := newRoot(t)
	for _, test := range []struct {
		subject ca.Subject
		name    string
		hosts   []string
	}{
		{worker, "CN=nodeworker,OU=swarm-worker,O=cluster", []string{"swarm-worker", "nodeworker"}},
		{manager, "CN=nodemanager,OU=swarm-manager,O=cluster", []string{"swarm-manager", "nodemanager", "swarm-ca"}},
	} {
		chain, _ := issue(t, root, test.subject, 0)
		leaf := must(ca.Verify(chain, root.Bundle()))(t)
		if leaf.Subject.String() != test.name || !slices.Equal(leaf.DNSNames, test.hosts) {
			t.Errorf("subject %s, names %v", leaf.Subject, leaf.DNSNames)
		}
		if leaf.KeyUsage != x509.KeyUsageDigitalSignature|x509.KeyUsageKeyEncipherment || leaf.IsCA || !leaf.BasicConstraintsValid ||
			!slices.Equal(leaf.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}) {
			t.Errorf("usage %b %v, authority %t", leaf.KeyUsage, leaf.ExtKeyUsage, leaf.IsCA)
		}
		if len(leaf.SubjectKeyId) == 0 || len(leaf.AuthorityKeyId) == 0 {
			t.Error("the key identifiers are missing")
		}
		if leaf.NotBefore.Second() != 0 || leaf.NotAfter.Sub(leaf.NotBefore).Round(time.Hour) != ca.DefaultValidity+time.Hour {
			t.Errorf("valid from %s to %s", leaf.NotBefore, leaf.NotAfter)
		}
		if s := must(ca.SubjectOf(leaf))(t); s != test.subject {
			t.Errorf("read back: %+v", s)
		}
	}
}

func TestSign_usesOnlyThePublicKeyOfTheRequest(t *testing.T) {
	root := newRoot(t)
	if _, err := root.Sign([]byte("nothing"), worker, 0); err == nil {
		t.Error("Sign accepted an invalid request")
	}
	csr, _, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(csr)
	block.Bytes[len(block.Bytes)-1] ^= 1
	if _, err := root.Sign(pem.EncodeToMemory(block), worker, 0); err == nil {
		t.Error("Sign accepted a request with an invalid signature")
	}
}

func TestLoadRoot_withoutKeyVerifiesOnly(t *testing.T) {
	root := newRoot(t)
	chain, _ := issue(t, root, worker, 0)
	public := must(ca.LoadRoot(root.Bundle(), nil, nil, nil))(t)
	if _, err := ca.Verify(chain, public.Bundle()); err != nil {
		t.Error(err)
	}
	csr, _, _ := ca.NewRequest()
	if _, err := public.Sign(csr, worker, 0); !errors.Is(err, ca.ErrNoKey) {
		t.Errorf("sign: %v", err)
	}
}

func TestLoadRoot_rejects(t *testing.T) {
	root, other := newRoot(t), newRoot(t)
	leaf, leafKey := issue(t, root, worker, 0)
	for name, load := range map[string]func() (*ca.Root, error){
		"another root's key":       func() (*ca.Root, error) { return ca.LoadRoot(root.Bundle(), nil, other.Key(), nil) },
		"a node's certificate":     func() (*ca.Root, error) { return ca.LoadRoot(leaf, nil, leafKey, nil) },
		"nothing":                  func() (*ca.Root, error) { return ca.LoadRoot(nil, nil, nil, nil) },
		"a key among certificates": func() (*ca.Root, error) { return ca.LoadRoot(slices.Concat(root.Bundle(), root.Key()), nil, nil, nil) },
		"an untrusted signer":      func() (*ca.Root, error) { return ca.LoadRoot(root.Bundle(), other.Bundle(), other.Key(), nil) },
		"unrelated intermediates": func() (*ca.Root, error) {
			return ca.LoadRoot(root.Bundle(), other.Bundle(), other.Key(), root.Bundle())
		},
	} {
		if _, err := load(); err == nil {
			t.Errorf("accepted %s", name)
		}
	}
}

func TestCrossSign_makesTheNewRootTrustedUnderTheOldOne(t *testing.T) {
	before, after := newRoot(t), newRoot(t)
	cross := must(before.CrossSign(after))(t)
	between := must(ca.LoadRoot(before.Bundle(), after.Bundle(), after.Key(), cross))(t)
	chain, key := issue(t, between, worker, 0)
	for name, roots := range map[string][]byte{"old": before.Bundle(), "new": after.Bundle()} {
		if _, err := ca.Verify(chain, roots); err != nil {
			t.Errorf("verify with the %s root: %v", name, err)
		}
	}
	info := must(ca.NewIdentity(chain, key, before.Bundle()))(t).TLSInfo()
	issuer := must(ca.ParseCertificates(after.Bundle()))(t)[0]
	if !bytes.Equal(info.GetCertIssuerPublicKey(), issuer.RawSubjectPublicKeyInfo) || !bytes.Equal(info.GetCertIssuerSubject(), issuer.RawSubject) {
		t.Error("TLSInfo doesn't name the new root as issuer")
	}
}

func TestVerify_isStrict(t *testing.T) {
	root, other := newRoot(t), newRoot(t)
	chain, _ := issue(t, root, worker, 0)
	var unknown x509.UnknownAuthorityError
	if _, err := ca.Verify(chain, other.Bundle()); !errors.As(err, &unknown) {
		t.Errorf("Verify with another root: got error %v, want UnknownAuthorityError", err)
	}
	if _, err := ca.Verify(slices.Concat(chain, other.Bundle()), root.Bundle()); err == nil {
		t.Error("Verify accepted a chain that ends with an unrelated certificate")
	}
}
