package ca

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"sync/atomic"
	"time"
)

// Peer is the certificate that the other side of an open connection has presented. It is safe for
// concurrent use.
type Peer struct {
	Subject
	Fingerprint Fingerprint

	chain []*x509.Certificate
	last  atomic.Pointer[verification]
	pem   atomic.Pointer[[]byte] // the last chain for which Is has returned true
}

// verification is a result of SignedBy.
type verification struct {
	roots  []byte
	signed bool
}

// PeerOf returns the peer of a connection that uses an Identity's TLS configuration, or nil if it
// presented no certificate.
func PeerOf(state tls.ConnectionState) *Peer {
	subject, ok := PeerSubject(state)
	if !ok {
		return nil
	}
	chain := state.PeerCertificates
	return &Peer{Subject: subject, Fingerprint: fingerprint(chain[0].Raw), chain: chain}
}

// Leaf returns the certificate without its intermediates.
func (p *Peer) Leaf() *x509.Certificate { return p.chain[0] }

// SignedBy reports whether roots, in PEM, verify the certificate. The result for the last roots is
// cached, so callers must not modify them.
func (p *Peer) SignedBy(roots []byte) bool {
	if last := p.last.Load(); last != nil && bytes.Equal(last.roots, roots) {
		return last.signed
	}
	pool, err := parsePool(roots)
	if err == nil {
		_, err = verify(p.chain, pool, time.Now(), x509.ExtKeyUsageAny)
	}
	p.last.Store(&verification{roots: roots, signed: err == nil})
	return err == nil
}

// Is reports whether a chain in PEM begins with the peer's certificate. The last one that does is cached, so
// callers must not modify it.
func (p *Peer) Is(chain []byte) bool {
	if known := p.pem.Load(); known != nil && bytes.Equal(*known, chain) {
		return true
	}
	if p.Fingerprint != FingerprintOf(chain) {
		return false
	}
	p.pem.Store(new(chain))
	return true
}

// Fingerprint identifies a certificate: it is its SHA-256 digest in hex. Empty means no certificate.
type Fingerprint string

// FingerprintOf returns the fingerprint of the first certificate of a chain in PEM.
func FingerprintOf(chain []byte) Fingerprint {
	block, _ := pem.Decode(chain)
	if block == nil {
		return ""
	}
	return fingerprint(block.Bytes)
}

func fingerprint(der []byte) Fingerprint {
	sum := sha256.Sum256(der)
	return Fingerprint(hex.EncodeToString(sum[:]))
}
