package ca

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"
)

const (
	rootValidity = 630_720_000 * time.Second // 20 years
	rootBackdate = 5 * time.Minute           // allows for clock skew
)

// Root is a swarm's trusted root certificates and, if its key is available, the signing CA. It is
// immutable.
type Root struct {
	bundle []byte
	pool   *x509.CertPool
	signer *signer // nil without a key
}

// signer signs the certificates of nodes.
type signer struct {
	cert *x509.Certificate
	key  crypto.Signer
	pem  []byte // key as PEM
	// intermediates chain from cert to the bundle, as PEM; empty if cert is in the bundle.
	intermediates []byte
}

// CreateRoot returns a root with a new key.
func CreateRoot() (*Root, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate root key: %w", err)
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{CommonName: CAName},
		NotBefore:             now.Add(-rootBackdate),
		NotAfter:              now.Add(rootValidity),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		SignatureAlgorithm:    x509.ECDSAWithSHA256,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create root certificate: %w", err)
	}
	keyPEM, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	return LoadRoot(encodeCertificate(der), nil, keyPEM, nil)
}

// LoadRoot parses a root. bundle holds the trusted certificates as PEM and is kept byte for byte,
// because join tokens contain its digest. Without signerKey the root can only verify. signerCert is
// the signing certificate if it is not the bundle's first one. During a rotation it may be outside
// the bundle; intermediates then chain from it to the bundle and are included with each signed
// certificate.
func LoadRoot(bundle, signerCert, signerKey, intermediates []byte) (*Root, error) {
	certs, err := ParseCertificates(bundle)
	if err != nil {
		return nil, fmt.Errorf("read root certificates: %w", err)
	}
	r := &Root{bundle: bytes.Clone(bundle), pool: x509.NewCertPool()}
	for _, cert := range certs {
		if err := checkAuthority(cert); err != nil {
			return nil, err
		}
		r.pool.AddCert(cert)
	}
	if len(signerKey) == 0 {
		return r, nil
	}
	if r.signer, err = loadSigner(certs[0], signerCert, signerKey, intermediates); err != nil {
		return nil, err
	}
	if err := r.checkSigner(); err != nil {
		return nil, err
	}
	return r, nil
}

func loadSigner(first *x509.Certificate, cert, key, intermediates []byte) (*signer, error) {
	s := &signer{cert: first, pem: bytes.Clone(key), intermediates: bytes.Clone(intermediates)}
	var err error
	if len(cert) > 0 {
		certs, err := ParseCertificates(cert)
		if err != nil {
			return nil, fmt.Errorf("read signing certificate: %w", err)
		}
		s.cert = certs[0]
		if err := checkAuthority(s.cert); err != nil {
			return nil, err
		}
	}
	if s.key, err = parseKey(key); err != nil {
		return nil, fmt.Errorf("read key of root certificate: %w", err)
	}
	if !matches(s.key, s.cert) {
		return nil, errors.New("the private key does not belong to the root certificate")
	}
	return s, nil
}

// checkSigner verifies that the signing certificate chains to a root in the bundle.
func (r *Root) checkSigner() error {
	via := x509.NewCertPool()
	if len(r.signer.intermediates) > 0 {
		certs, err := ParseCertificates(r.signer.intermediates)
		if err != nil {
			return fmt.Errorf("read intermediate certificates: %w", err)
		}
		if !bytes.Equal(certs[0].RawSubjectPublicKeyInfo, r.signer.cert.RawSubjectPublicKeyInfo) || !bytes.Equal(certs[0].RawSubject, r.signer.cert.RawSubject) {
			return errors.New("the first intermediate certificate is not the signing key's")
		}
		for _, cert := range certs[1:] {
			via.AddCert(cert)
		}
		return r.checkChain(certs[0], via)
	}
	return r.checkChain(r.signer.cert, via)
}

func (r *Root) checkChain(cert *x509.Certificate, via *x509.CertPool) error {
	_, err := cert.Verify(x509.VerifyOptions{
		Roots: r.pool, Intermediates: via, CurrentTime: clampToValidity(time.Now(), cert),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err != nil {
		return fmt.Errorf("signing certificate does not chain to a trusted root: %w", err)
	}
	return nil
}

// Bundle returns the trusted certificates as PEM. Callers must not modify the result.
func (r *Root) Bundle() []byte { return r.bundle }

// Key returns the signing key as PEM, or nil.
func (r *Root) Key() []byte {
	if r.signer == nil {
		return nil
	}
	return r.signer.pem
}

// Digest returns the digest of the bundle, as sha256:HEX.
func (r *Root) Digest() string { return Digest(r.bundle) }

// Digest returns the digest of a bundle of root certificates, as sha256:HEX of its bytes.
func Digest(bundle []byte) string {
	sum := sha256.Sum256(bundle)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// CrossSign issues another root's certificate under this root's key: nodes that trust this root then
// trust certificates signed by the other.
func (r *Root) CrossSign(other *Root) ([]byte, error) {
	certs, err := ParseCertificates(other.bundle)
	if err != nil {
		return nil, err
	}
	return r.CrossSignCertificate(certs[0])
}

// CrossSignCertificate is CrossSign for a root without its private key.
func (r *Root) CrossSignCertificate(cert *x509.Certificate) ([]byte, error) {
	if r.signer == nil {
		return nil, ErrNoKey
	}
	template := *cert
	template.SignatureAlgorithm = x509.UnknownSignatureAlgorithm // determined by this root's key
	template.AuthorityKeyId = nil                                // set by the issuer
	der, err := x509.CreateCertificate(rand.Reader, &template, r.signer.cert, cert.PublicKey, r.signer.key)
	if err != nil {
		return nil, fmt.Errorf("cross-sign root certificate: %w", err)
	}
	return encodeCertificate(der), nil
}

// checkAuthority rejects certificates that old engines do not accept as a root.
func checkAuthority(cert *x509.Certificate) error {
	switch cert.SignatureAlgorithm {
	case x509.SHA256WithRSA, x509.SHA384WithRSA, x509.SHA512WithRSA, x509.ECDSAWithSHA256, x509.ECDSAWithSHA384, x509.ECDSAWithSHA512:
	default:
		return fmt.Errorf("root certificate %q is signed with %s: ECDSA or RSA with SHA-256, SHA-384 or SHA-512 is needed", cert.Subject, cert.SignatureAlgorithm)
	}
	if !cert.BasicConstraintsValid || !cert.IsCA {
		return fmt.Errorf("certificate %q is not that of an authority: it lacks CA:TRUE", cert.Subject)
	}
	return nil
}

// newSerial returns a random serial number of 20 bytes, the maximum in RFC 5280.
func newSerial() *big.Int {
	var b [20]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	b[0] = b[0]&0x7f | 0x40
	return new(big.Int).SetBytes(b[:])
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// Request returns a certificate signing request for the root itself, for cross-signing by an
// external CA.
func (r *Root) Request() ([]byte, error) {
	if r.signer == nil {
		return nil, ErrNoKey
	}
	template := &x509.CertificateRequest{RawSubject: r.signer.cert.RawSubject}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, r.signer.key)
	if err != nil {
		return nil, fmt.Errorf("make certificate request of root: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}
