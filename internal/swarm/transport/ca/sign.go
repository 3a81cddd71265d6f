package ca

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Validity of a node's certificate.
const (
	DefaultValidity = 2160 * time.Hour
	MinValidity     = time.Hour
	leafBackdate    = time.Hour // allows for clock skew
)

// Limits for certificate requests, which any client may send. The cost of verifying an RSA signature
// grows with the square of the key size, and TLS peers accept no larger keys either.
const (
	maxRequest = 16 << 10 // bytes of PEM
	maxRSA     = 8192     // bits
)

// ErrNoKey is returned when signing with a root that can only verify.
var ErrNoKey = errors.New("the root certificate's private key is not available: an external CA must sign")

// NewRequest generates a key and a certificate signing request for it. The request has no subject:
// the CA sets it.
func NewRequest() (csr, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate node key: %w", err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, private)
	if err != nil {
		return nil, nil, fmt.Errorf("create certificate request: %w", err)
	}
	if key, err = encodeKey(private); err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), key, nil
}

// ParseRequest parses a certificate request and verifies its signature.
func ParseRequest(csr []byte) (*x509.CertificateRequest, error) {
	if len(csr) > maxRequest {
		return nil, errors.New("the certificate request exceeds the maximum size")
	}
	block, _ := pem.Decode(csr)
	if block == nil || block.Type != "CERTIFICATE REQUEST" && block.Type != "NEW CERTIFICATE REQUEST" {
		return nil, errors.New("found no certificate request in PEM form")
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("read certificate request: %w", err)
	}
	if key, ok := request.PublicKey.(*rsa.PublicKey); ok && key.N.BitLen() > maxRSA {
		return nil, fmt.Errorf("the certificate request has an RSA key of %d bits, the maximum is %d", key.N.BitLen(), maxRSA)
	}
	if err := request.CheckSignature(); err != nil {
		return nil, fmt.Errorf("check certificate request: %w", err)
	}
	return request, nil
}

// Sign issues a node's certificate and returns it with the intermediates that chain to the root.
// Only the public key of the request is used. A validity below MinValidity means DefaultValidity.
// The certificate never outlives the root.
func (r *Root) Sign(csr []byte, s Subject, validity time.Duration) (chain []byte, err error) {
	if r.signer == nil {
		return nil, ErrNoKey
	}
	request, err := ParseRequest(csr)
	if err != nil {
		return nil, err
	}
	if validity < MinValidity {
		validity = DefaultValidity
	}
	now := time.Now()
	if now.After(r.signer.cert.NotAfter) {
		return nil, fmt.Errorf("the root certificate has expired on %s: replace it with `docker swarm ca --rotate`", r.signer.cert.NotAfter.Format(time.DateOnly))
	}
	keyID, err := subjectKeyID(request.RawSubjectPublicKeyInfo)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{Organization: []string{s.ClusterID}, OrganizationalUnit: []string{roleUnit(s.Role)}, CommonName: s.NodeID},
		DNSNames:              s.Names(),
		NotBefore:             now.Round(time.Minute).Add(-leafBackdate),
		NotAfter:              earlier(now.Add(validity), r.signer.cert.NotAfter),
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
		SubjectKeyId:          keyID,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, r.signer.cert, request.PublicKey, r.signer.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of node %s: %w", s.NodeID, err)
	}
	return slices.Concat(encodeCertificate(der), r.signer.intermediates), nil
}

// Verify verifies a node's certificate as nodes do that trust roots: each certificate of the chain
// must be signed by the next, and none may have expired. An error that wraps
// x509.UnknownAuthorityError means that only the root is wrong.
func Verify(chain, roots []byte) (*x509.Certificate, error) {
	certs, err := ParseCertificates(chain)
	if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	pool, err := parsePool(roots)
	if err != nil {
		return nil, err
	}
	if _, err := verify(certs, pool, time.Now(), x509.ExtKeyUsageAny); err != nil {
		return nil, err
	}
	return certs[0], nil
}

// IssuedFor reports whether a certificate was issued for the key of a request.
func IssuedFor(leaf *x509.Certificate, csr []byte) bool {
	request, err := ParseRequest(csr)
	return err == nil && bytes.Equal(request.RawSubjectPublicKeyInfo, leaf.RawSubjectPublicKeyInfo)
}

func verify(certs []*x509.Certificate, roots *x509.CertPool, now time.Time, usage x509.ExtKeyUsage) ([]*x509.Certificate, error) {
	via := x509.NewCertPool()
	for i, cert := range certs {
		if now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
			return nil, fmt.Errorf("the certificate of %q is valid from %s to %s, but the time is %s: check the clocks of the nodes", cert.Subject.CommonName,
				cert.NotBefore.Format(time.RFC3339), cert.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
		}
		if i == 0 {
			continue
		}
		if err := certs[i-1].CheckSignatureFrom(cert); err != nil {
			return nil, fmt.Errorf("the certificate chain of %q is broken: %w", certs[0].Subject.CommonName, err)
		}
		via.AddCert(cert)
	}
	chains, err := certs[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: via, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}})
	if err != nil {
		return nil, fmt.Errorf("check certificate of %q: %w", certs[0].Subject.CommonName, err)
	}
	return chains[0], nil
}

func parsePool(roots []byte) (*x509.CertPool, error) {
	certs, err := ParseCertificates(roots)
	if err != nil {
		return nil, fmt.Errorf("read root certificates: %w", err)
	}
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool, nil
}

// subjectKeyID is method 1 of RFC 5280, section 4.2.1.2.
func subjectKeyID(publicKeyInfo []byte) ([]byte, error) {
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(publicKeyInfo, &info); err != nil {
		return nil, fmt.Errorf("read public key: %w", err)
	}
	sum := sha1.Sum(info.Key.RightAlign())
	return sum[:], nil
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// clampToValidity returns now, or the nearest time at which the certificate is valid.
func clampToValidity(now time.Time, cert *x509.Certificate) time.Time {
	switch {
	case now.Before(cert.NotBefore):
		return cert.NotBefore
	case now.After(cert.NotAfter):
		return cert.NotAfter
	}
	return now
}
