package issuer

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// authority signs certificates according to the cluster's root and spec.
type authority struct {
	rootCA *swarmv1.RootCA   // the root that it was created from
	spec   *swarmv1.CAConfig // the spec that it was created from
	root   *ca.Root
	issuer issuerInfo // of the certificates that it signs
	urls   []string   // URLs of the external CAs that have the key
}

// issuerInfo identifies the issuer of a certificate, as nodes report it.
type issuerInfo struct{ subject, publicKey []byte }

func (a issuerInfo) signed(node *swarmv1.Node) bool {
	info := node.GetDescription().GetTlsInfo()
	return bytes.Equal(info.GetCertIssuerSubject(), a.subject) && bytes.Equal(info.GetCertIssuerPublicKey(), a.publicKey)
}

// authorityOf returns the authority for the cluster's current root and spec.
func (i *Issuer) authorityOf(c *swarmv1.Cluster) (*authority, error) {
	of, spec := c.GetRootCa(), c.GetSpec().GetCaConfig()
	if a := i.authority.Load(); a != nil && a.rootCA == of && a.spec == spec {
		return a, nil
	}
	a, err := newAuthority(of, spec)
	if err != nil {
		return nil, fmt.Errorf("the swarm's root certificate can't be used: %w", err)
	}
	i.authority.Store(a)
	return a, nil
}

func newAuthority(of *swarmv1.RootCA, spec *swarmv1.CAConfig) (*authority, error) {
	a := &authority{rootCA: of, spec: spec}
	signing, key := of.GetCaCert(), of.GetCaKey()
	var via []byte
	if next := of.GetRootRotation(); next != nil {
		signing, key, via = next.GetCaCert(), next.GetCaKey(), next.GetCrossSignedCaCert()
	}
	certs, err := ca.ParseCertificates(signing)
	if err != nil {
		return nil, err
	}
	a.issuer = issuerInfo{certs[0].RawSubject, certs[0].RawSubjectPublicKeyInfo}
	if a.root, err = ca.LoadRoot(of.GetCaCert(), signing, key, via); err != nil {
		return nil, err
	}
	a.urls = urlsFor(spec, signing, of.GetCaCert())
	return a, nil
}

// urlsFor returns the URLs of the external CAs that have the key of a root certificate. An external
// CA without a certificate is for the current root.
func urlsFor(spec *swarmv1.CAConfig, root, current []byte) []string {
	var urls []string
	for _, external := range spec.GetExternalCas() {
		of := external.GetCaCert()
		if len(of) == 0 {
			of = current
		}
		if external.GetProtocol() == swarmv1.ExternalCA_CFSSL && sameCertificates(of, root) {
			urls = append(urls, external.GetUrl())
		}
	}
	return urls
}

// sameCertificates compares the certificates in a and b, ignoring differences in the PEM text.
func sameCertificates(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	as, aerr := ca.ParseCertificates(a)
	bs, berr := ca.ParseCertificates(b)
	return aerr == nil && berr == nil && slices.EqualFunc(as, bs, (*x509.Certificate).Equal)
}

// isLocal reports whether this manager has the key, so that signing is fast.
func (a *authority) isLocal() bool { return len(a.urls) == 0 && len(a.root.Key()) > 0 }

var errNoSigner = errors.New("the swarm has neither the key of its root certificate nor an external CA: set one with `docker swarm ca --external-ca`, or change the root with `docker swarm ca --rotate`")

// sign returns a signed certificate for a node. If some nodes trust only the previous root, the
// chain includes the bridge to it.
func (i *Issuer) sign(ctx context.Context, a *authority, csr []byte, s ca.Subject) ([]byte, error) {
	var chain []byte
	var err error
	switch {
	case len(a.urls) > 0:
		chain, err = i.signRemotely(ctx, a, csr, s)
	case len(a.root.Key()) > 0:
		chain, err = a.root.Sign(csr, s, a.spec.GetNodeCertExpiry().AsDuration())
	default:
		err = errNoSigner
	}
	if err != nil {
		return nil, err
	}
	return i.bridgeOf(a).extend(chain, a.rootCA.GetCaCert()), nil
}

// signRemotely requests a certificate from an external CA, and verifies that it is for this node.
func (i *Issuer) signRemotely(ctx context.Context, a *authority, csr []byte, s ca.Subject) ([]byte, error) {
	chain, err := newExternalCA(i.identity, a.rootCA.GetCaCert(), a.spec).sign(ctx, a.urls, nodeRequest(csr, s))
	if err != nil {
		return nil, err
	}
	chain = slices.Concat(bytes.TrimRight(chain, "\n"), []byte("\n"), a.rootCA.GetRootRotation().GetCrossSignedCaCert())
	leaf, err := ca.Verify(chain, a.rootCA.GetCaCert())
	if err != nil {
		return nil, &refusedError{fmt.Errorf("the external CA does not use the key of the swarm's root certificate: %w", err)}
	}
	if got, err := ca.SubjectOf(leaf); err != nil || got != s || !ca.IssuedFor(leaf, csr) {
		return nil, &refusedError{fmt.Errorf("the external CA has issued a certificate for %q instead of node %s: its profile must keep the subject of the request", leaf.Subject, s.NodeID)}
	}
	return chain, nil
}
