package ca

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"
)

// These configurations verify peers in VerifyConnection instead of in crypto/tls. They follow
// changes of the Identity even where a library keeps a copy of the configuration, and they support
// SetTrusted.

// ServerTLS returns the configuration for servers that nodes connect to. Client certificates must be
// of this swarm; joining nodes have none: see PeerSubject. It offers h2, but engines before 23.0
// negotiate no protocol once they have renewed their certificate: servers must then assume HTTP/2.
func (i *Identity) ServerTLS() *tls.Config {
	config := baseTLS()
	config.ClientAuth = tls.RequestClientCert
	// Resumed sessions would outlive a revoked certificate.
	config.SessionTicketsDisabled = true
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return &i.credential().cert, nil
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return nil
		}
		return i.checkPeer(state, x509.ExtKeyUsageClientAuth)
	}
	return config
}

// ClientTLS returns the configuration for connections to a manager. serverName is ManagerName or
// CAName for any manager, or the node ID of a specific one. The client presents this node's
// certificate.
func (i *Identity) ClientTLS(serverName string) *tls.Config {
	config := baseTLS()
	config.ServerName = serverName
	config.InsecureSkipVerify = true // VerifyConnection verifies
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &i.credential().cert, nil
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if err := checkName(state, serverName); err != nil {
			return err
		}
		return i.checkPeer(state, x509.ExtKeyUsageServerAuth)
	}
	return config
}

// Joining is the TLS state of a node without a certificate. It accepts any server until Trust sets
// the roots, which the node has fetched and compared with its join token. Trust then also verifies
// all servers that it has connected to before. Joining therefore needs only one connection.
type Joining struct {
	mu    sync.Mutex     // guards the fields below
	roots *x509.CertPool // nil before Trust
	// seen holds the certificate chains of connections before Trust.
	seen [][]*x509.Certificate
}

// TLS returns the configuration for connections to managers.
func (j *Joining) TLS() *tls.Config {
	config := baseTLS()
	config.ServerName = CAName
	config.InsecureSkipVerify = true // VerifyConnection verifies, immediately or in Trust
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if err := checkName(state, CAName); err != nil {
			return err
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.roots == nil {
			j.seen = append(j.seen, state.PeerCertificates)
			return nil
		}
		_, err := verify(state.PeerCertificates, j.roots, time.Now(), x509.ExtKeyUsageServerAuth)
		return err
	}
	return config
}

// Trust sets the roots. After an error, existing connections must not be used.
func (j *Joining) Trust(roots []byte) error {
	pool, err := parsePool(roots)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.roots = pool
	for _, certs := range j.seen {
		if _, err := verify(certs, pool, time.Now(), x509.ExtKeyUsageServerAuth); err != nil {
			return fmt.Errorf("the server is not a manager of the swarm: %w", err)
		}
	}
	j.seen = nil
	return nil
}

func (i *Identity) checkPeer(state tls.ConnectionState, usage x509.ExtKeyUsage) error {
	i.mu.RLock()
	pool, vouch := i.current.pool, i.trusted
	i.mu.RUnlock()
	leaf := state.PeerCertificates[0]
	if _, err := SubjectOf(leaf); err != nil {
		return err
	}
	now := time.Now()
	_, err := verify(state.PeerCertificates, pool, now, usage)
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) && vouch != nil && vouch(leaf) {
		return nil // verify checks the validity period first
	}
	return err
}

func checkName(state tls.ConnectionState, name string) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("the server presented no certificate")
	}
	if err := state.PeerCertificates[0].VerifyHostname(name); err != nil {
		return fmt.Errorf("the server is not %s: %w", name, err)
	}
	return nil
}

func baseTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2"},
		CipherSuites: []uint16{
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
	}
}
