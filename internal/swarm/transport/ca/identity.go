package ca

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
)

// Identity is this node's certificate and trusted roots. Both can be replaced while connections are
// open: those keep the old ones, and new connections use the new ones. It is safe for concurrent
// use.
type Identity struct {
	mu      sync.RWMutex // guards the fields below
	current *credential
	changed wake.Broadcast // notified by the next Replace
	// trusted reports whether to accept a certificate that the roots do not verify; may be nil.
	trusted func(leaf *x509.Certificate) bool
}

// credential is one certificate with its key and roots. It is immutable.
type credential struct {
	subject   Subject
	cert      tls.Certificate
	issuerKey []byte // DER
	roots     []byte
	pool      *x509.CertPool
}

// NewIdentity parses PEM data: the certificate with its intermediates, its key, and the trusted
// roots. An expired certificate is not an error, because a manager must start before it can renew
// it: see Validity.
func NewIdentity(chain, key, roots []byte) (*Identity, error) {
	c, err := newCredential(chain, key, roots, true)
	if err != nil {
		return nil, err
	}
	return &Identity{current: c}, nil
}

// Replace installs a renewed certificate and its roots. It fails without a change if the certificate
// has expired or does not verify.
func (i *Identity) Replace(chain, key, roots []byte) error {
	c, err := newCredential(chain, key, roots, false)
	if err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.replace(c)
	return nil
}

// ReplaceRoots replaces the trusted roots. It fails without a change if they do not verify this
// node's certificate, which must then be renewed first.
func (i *Identity) ReplaceRoots(roots []byte) error {
	// The lock is held throughout, so that a concurrent renewal is not lost.
	i.mu.Lock()
	defer i.mu.Unlock()
	c, err := i.current.trusting(roots, true)
	if err != nil {
		return err
	}
	i.replace(c)
	return nil
}

// replace must be called with i.mu held.
func (i *Identity) replace(c *credential) {
	i.current = c
	if c.subject.Role != swarmv1.NodeRole_MANAGER {
		i.trusted = nil // a former manager's certificate list is large and becomes stale
	}
	i.changed.Notify()
}

// Changed returns a channel that is closed by the next Replace or ReplaceRoots.
func (i *Identity) Changed() <-chan struct{} { return i.changed.Next() }

// SetTrusted sets a callback that decides about peer certificates that the roots do not verify. After a
// root rotation, managers accept the exact certificates that they have on record for nodes that were
// down; otherwise these could never renew them. Expired certificates are rejected before. The
// callback is dropped once this node has a worker's certificate.
func (i *Identity) SetTrusted(f func(leaf *x509.Certificate) bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.trusted = f
}

// Subject returns the node's ID, cluster and role.
func (i *Identity) Subject() Subject { return i.credential().subject }

// Roots returns the trusted certificates as PEM. Callers must not modify the result.
func (i *Identity) Roots() []byte { return i.credential().roots }

// Chain returns the node's certificate with its intermediates, as PEM.
func (i *Identity) Chain() []byte {
	var chain []byte
	for _, der := range i.credential().cert.Certificate {
		chain = append(chain, encodeCertificate(der)...)
	}
	return chain
}

// Validity returns the validity period of the certificate.
func (i *Identity) Validity() (from, to time.Time) {
	leaf := i.credential().cert.Leaf
	return leaf.NotBefore, leaf.NotAfter
}

// TLSInfo describes the certificate's issuer to the managers, which track the progress of a root
// rotation with it.
func (i *Identity) TLSInfo() *swarmv1.NodeTLSInfo {
	c := i.credential()
	return &swarmv1.NodeTLSInfo{TrustRoot: c.roots, CertIssuerSubject: c.cert.Leaf.RawIssuer, CertIssuerPublicKey: c.issuerKey}
}

func (i *Identity) credential() *credential {
	i.mu.RLock()
	defer i.mu.RUnlock()
	return i.current
}

func newCredential(chain, key, roots []byte, expired bool) (*credential, error) {
	certs, err := ParseCertificates(chain)
	if err != nil {
		return nil, fmt.Errorf("read node certificate: %w", err)
	}
	signer, err := parseKey(key)
	if err != nil {
		return nil, err
	}
	if !matches(signer, certs[0]) {
		return nil, errors.New("the node's certificate and its key don't belong together")
	}
	c := &credential{cert: tls.Certificate{PrivateKey: signer, Leaf: certs[0]}}
	for _, cert := range certs {
		c.cert.Certificate = append(c.cert.Certificate, cert.Raw)
	}
	if c.subject, err = SubjectOf(certs[0]); err != nil {
		return nil, err
	}
	return c.trusting(roots, expired)
}

// trusting returns c with other roots. They must verify its certificate, at the current time or, if
// expired is set, at a time when it was valid.
func (c *credential) trusting(roots []byte, expired bool) (*credential, error) {
	pool, err := parsePool(roots)
	if err != nil {
		return nil, err
	}
	certs := make([]*x509.Certificate, len(c.cert.Certificate))
	now := time.Now()
	for i, der := range c.cert.Certificate {
		if certs[i], err = x509.ParseCertificate(der); err != nil {
			return nil, err
		}
	}
	if expired {
		now = clampToValidity(now, certs[0])
	}
	path, err := verify(certs, pool, now, x509.ExtKeyUsageAny)
	if err != nil {
		return nil, err
	}
	other := *c
	other.roots, other.pool = bytes.Clone(roots), pool
	other.issuerKey = path[min(1, len(path)-1)].RawSubjectPublicKeyInfo
	return &other, nil
}
