package users

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"
)

// CA issues the certificates of users, and those with which managers serve them. It is unrelated to the CA of the
// nodes, so that nothing but the listener for users accepts its certificates.
type CA struct {
	Certificate []byte // DER
	Key         []byte // PKCS #8, DER
}

const (
	caLifetime = 30 * 365 * 24 * time.Hour
	// ServerLifetime is how long the certificate of a manager is valid.
	ServerLifetime = 7 * 24 * time.Hour
	// backdate lets machines with a slow clock accept a new certificate.
	backdate = time.Hour
)

// NewCA returns a CA with a new key.
func NewCA(now time.Time) (*CA, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "skep users"}, NotBefore: now.Add(-backdate), NotAfter: now.Add(caLifetime),
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
	}
	c := new(CA)
	if c.Certificate, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key); err != nil {
		return nil, err
	}
	c.Key, err = x509.MarshalPKCS8PrivateKey(key)
	return c, err
}

// IssueUser returns a client certificate for the key of a certificate request, both in DER. Nothing else is taken
// from the request. The certificate is worthless until a Record has its fingerprint.
func (c *CA) IssueUser(name string, request []byte, now time.Time, lifetime time.Duration) ([]byte, error) {
	parsed, err := x509.ParseCertificateRequest(request)
	if err == nil {
		err = parsed.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("invalid certificate request: %w", err)
	}
	return c.issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-backdate), NotAfter: now.Add(lifetime),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, parsed.PublicKey)
}

// IssueServer returns a server certificate with a new key for host names and IP addresses.
func (c *CA) IssueServer(hosts []string, now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "skep manager"},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(ServerLifetime),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := c.issue(template, key.Public())
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

func (c *CA) issue(template *x509.Certificate, public crypto.PublicKey) ([]byte, error) {
	root, err := x509.ParseCertificate(c.Certificate)
	if err != nil {
		return nil, fmt.Errorf("read the certificate of the users' CA: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(c.Key)
	if err != nil {
		return nil, fmt.Errorf("read the key of the users' CA: %w", err)
	}
	template.KeyUsage, template.BasicConstraintsValid = x509.KeyUsageDigitalSignature, true
	return x509.CreateCertificate(rand.Reader, template, root, public, key)
}

// CheckIssued returns an error unless the CA has issued a certificate to a user. It accepts expired ones: the Record
// decides about that, with a message that the user can read.
func (c *CA) CheckIssued(certificate *x509.Certificate) error {
	if c == nil {
		return errors.New("the swarm has issued no certificates to users")
	}
	root, err := x509.ParseCertificate(c.Certificate)
	if err != nil {
		return fmt.Errorf("read the certificate of the users' CA: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	_, err = certificate.Verify(x509.VerifyOptions{
		Roots: roots, CurrentTime: certificate.NotAfter, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return err
}

// Fingerprint returns the SHA-256 hash of a certificate in DER, in hexadecimal.
func Fingerprint(certificate []byte) string {
	sum := sha256.Sum256(certificate)
	return hex.EncodeToString(sum[:])
}
