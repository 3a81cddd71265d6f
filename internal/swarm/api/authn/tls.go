package authn

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/swarm/access/users"
)

// certificates issues the server certificates of a manager when clients connect, so that they always have its present
// addresses. They and their keys exist only in memory.
type certificates struct {
	auth  *Authenticator
	hosts []string

	mu     sync.Mutex                   // guards the fields below
	issued map[string]serverCertificate // by the local IP address of the connection
	warned time.Time
}

type serverCertificate struct {
	config  *tls.Config
	subject string // the CA's fingerprint and the hosts
	at      time.Time
}

const (
	renewAfter = users.ServerLifetime / 7
	// maxIssued limits the cache, which is emptied when it is full.
	maxIssued = 64
	// handshakeWait limits how long a handshake waits for a CA or a host that was just added on another manager.
	handshakeWait = time.Second
	warnInterval  = time.Minute
)

// TLS returns the configuration of the listener for users. The server's certificate is valid for hosts, the node's
// address, the address at which a connection arrives, and the hosts in the users' files.
func (a *Authenticator) TLS(hosts []string) *tls.Config {
	c := &certificates{auth: a, hosts: slices.DeleteFunc(slices.Clone(hosts), isNoHost)}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: c.configFor}
}

func isNoHost(host string) bool { return !users.IsHost(host) }

func (c *certificates) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	_ = c.auth.catchUp(hello.Context(), handshakeWait) // the request reports an error better than a handshake can
	registry, err := c.auth.registry()
	if err == nil && registry.CA == nil {
		err = errors.New("the swarm has no users with certificates")
	}
	local, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
	if err != nil {
		return c.last(local, err)
	}
	hosts := append([]string{local, c.auth.node.Local().NodeAddr}, c.hosts...)
	for i := range registry.Users {
		hosts = append(hosts, registry.Users[i].Host)
	}
	slices.Sort(hosts)
	return c.current(local, registry.CA, slices.DeleteFunc(slices.Compact(hosts), isNoHost))
}

// last returns the certificate that a former manager still has, so that it can tell users why it refuses them.
func (c *certificates) last(local string, reason error) (*tls.Config, error) {
	c.mu.Lock()
	last, ok := c.issued[local]
	warn := !ok && time.Since(c.warned) >= warnInterval
	if warn {
		c.warned = time.Now()
	}
	c.mu.Unlock()
	if warn {
		c.auth.logger.Error("refusing connections at --user-listen", "reason", reason)
	}
	if !ok {
		return nil, reason
	}
	return last.config, nil
}

func (c *certificates) current(local string, ca *users.CA, hosts []string) (*tls.Config, error) {
	subject := users.Fingerprint(ca.Certificate) + " " + strings.Join(hosts, " ")
	now := time.Now().Round(0) // clients judge by the wall clock
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.issued[local]
	if last.subject == subject && !now.Before(last.at) && now.Sub(last.at) < renewAfter {
		return last.config, nil
	}
	certificate, err := ca.IssueServer(hosts, now)
	if err != nil {
		return nil, err
	}
	verifier := &users.CA{Certificate: ca.Certificate} // a former manager must not keep the key
	config := &tls.Config{
		Certificates: []tls.Certificate{*certificate},
		MinVersion:   tls.VersionTLS12,
		NextProtos:   []string{"http/1.1"}, // HTTP/2 has no connections to hijack
		// Each connection proves that it has the key.
		SessionTicketsDisabled: true,
		ClientAuth:             tls.RequireAnyClientCert,
		VerifyConnection:       func(s tls.ConnectionState) error { return verifier.CheckIssued(s.PeerCertificates[0]) },
	}
	if c.issued == nil || len(c.issued) >= maxIssued {
		c.issued = map[string]serverCertificate{}
	}
	c.issued[local] = serverCertificate{config, subject, now}
	return config, nil
}
