package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"

	"github.com/skep/skep/internal/docker/engine"
)

// TLSFiles are the certificate flags. They apply to both clients that connect to skep and
// engines that skep connects to.
type TLSFiles struct {
	Enable, Verify bool // --tls, --tlsverify
	CA, Cert, Key  string
}

// Check returns an error if the flags contradict each other.
func (t TLSFiles) Check() error {
	switch {
	case !t.Enable && !t.Verify && (t.CA != "" || t.Cert != "" || t.Key != ""):
		return errors.New("--tlscert, --tlskey and --tlscacert require the use of either --tls or --tlsverify")
	case !t.Enable && !t.Verify:
		return nil
	case t.Cert == "" || t.Key == "":
		return errors.New("--tlscert and --tlskey must be provided when using --tls")
	case t.Verify && t.CA == "":
		return errors.New("--tlscacert must be provided when using --tlsverify")
	}
	return nil
}

// Credentials are the certificates in use. They can be reloaded while skep runs; open
// connections are not affected.
type Credentials struct {
	files TLSFiles
	now   atomic.Pointer[tlsPair]
}

// tlsPair is the TLS configuration for both sides, loaded from the files at the same time.
type tlsPair struct{ server, client *tls.Config }

// LoadCredentials loads the certificate files. It returns nil if TLS is disabled.
func LoadCredentials(files TLSFiles) (*Credentials, error) {
	if !files.Enable && !files.Verify {
		return nil, nil
	}
	c := &Credentials{files: files}
	return c, c.Reload()
}

// Reload loads the files again. On an error, the previous certificates stay in use.
func (c *Credentials) Reload() error {
	pair, err := c.files.load()
	if err != nil {
		return err
	}
	c.now.Store(pair)
	return nil
}

// load returns the TLS configuration for the API endpoint and for connections to engines. With
// --tlsverify, both accept only certificates signed by the given CA.
func (t TLSFiles) load() (*tlsPair, error) {
	cert, err := readPEM("--tlscert", t.Cert)
	if err != nil {
		return nil, err
	}
	key, err := readPEM("--tlskey", t.Key)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("load --tlscert %s and --tlskey %s: %w", t.Cert, t.Key, err)
	}
	both := &tls.Config{
		Certificates: []tls.Certificate{pair},
		MinVersion:   tls.VersionTLS12,
		// HTTP/2 has no connections to hijack.
		NextProtos: []string{"http/1.1"},
		// A session that is taken up again would pass by a CA that is no longer
		// the one of --tlscacert.
		SessionTicketsDisabled: true,
	}
	server, client := both.Clone(), both.Clone()
	if !t.Verify {
		// --tls without --tlsverify encrypts, but does not verify the engine's identity.
		client.InsecureSkipVerify = true
		return &tlsPair{server, client}, nil
	}
	ca, err := readPEM("--tlscacert", t.CA)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("--tlscacert %s holds no certificate in PEM form", t.CA)
	}
	server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, pool
	client.RootCAs = pool
	return &tlsPair{server, client}, nil
}

// maxPEM is the maximum size of a certificate file in bytes.
const maxPEM = 4 << 20

func readPEM(flag, path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", flag, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxPEM+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", flag, err)
	case len(text) > maxPEM:
		return nil, fmt.Errorf("read %s: %s is larger than %d bytes", flag, path, maxPEM)
	}
	return text, nil
}

// Server returns the TLS configuration for listeners, or nil if TLS is disabled. Each new
// connection uses the certificates that are current at that time.
func (c *Credentials) Server() *tls.Config {
	if c == nil {
		return nil
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS12,
		NextProtos:             []string{"http/1.1"},
		SessionTicketsDisabled: true,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return c.now.Load().server, nil
		},
	}
}

// Client returns the TLS configuration for a new connection to an engine or another manager, or
// nil if TLS is disabled. It must not be modified.
func (c *Credentials) Client() *tls.Config {
	if c == nil {
		return nil
	}
	return c.now.Load().client
}

// Dial opens a connection to an engine with the current certificates. Without TLS, and for unix
// sockets, the connection is plain.
func (c *Credentials) Dial(ctx context.Context, network, target string) (net.Conn, error) {
	conn, err := engine.NetworkDial()(ctx, network, target)
	if err != nil || c == nil || network == "unix" {
		return conn, err
	}
	return engine.Secure(ctx, conn, target, c.Client())
}
