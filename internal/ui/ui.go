package ui

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/textfile"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/ui/guard"
)

// Config configures a Server.
type Config struct {
	API *skepclient.Client
	// Address is where to listen. One that other machines can reach needs a certificate and a password.
	Address           string
	CertFile, KeyFile string // "" for HTTP without TLS
	Password          string // "" for links with a token
	ReadOnly          bool
	// NewLink is called with the next link when one with a token has been used. It may be nil.
	NewLink func(link string)
	Logger  *slog.Logger
}

// Server serves the page.
type Server struct {
	config      Config
	listener    net.Listener
	guard       *guard.Guard
	certificate *tls.Certificate // nil without TLS
}

// shutdownTimeout is how long requests may take after the end of Run's context.
const shutdownTimeout = 2 * time.Second

// Listen opens the address of the page. Run serves it.
func Listen(config Config) (*Server, error) {
	s := &Server{config: config}
	address, err := net.ResolveTCPAddr("tcp", config.Address)
	if err != nil {
		return nil, fmt.Errorf("find the address to listen at: %w", err)
	}
	if !address.IP.IsLoopback() && (config.CertFile == "" || config.Password == "") {
		return nil, fmt.Errorf("other machines can reach %s: that needs --tlscert, --tlskey and --password-file", config.Address)
	}
	guarded := guard.Config{Password: config.Password, ReadOnly: config.ReadOnly, NewToken: s.newToken}
	if config.CertFile != "" || config.KeyFile != "" {
		if s.certificate, err = loadCertificate(config.CertFile, config.KeyFile); err != nil {
			return nil, err
		}
		guarded.Certificate = s.certificate.Leaf
	}
	if s.guard, err = guard.New(guarded); err != nil {
		return nil, err
	}
	if s.listener, err = net.ListenTCP("tcp", address); err != nil {
		return nil, fmt.Errorf("%w: choose another --port", err)
	}
	return s, nil
}

func loadCertificate(certFile, keyFile string) (*tls.Certificate, error) {
	if certFile == "" || keyFile == "" {
		return nil, errors.New("--tlscert and --tlskey belong together: set both")
	}
	var parts [2][]byte
	for i, path := range []string{certFile, keyFile} {
		file, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("read the certificate of the page: %w", err)
		}
		parts[i], err = textfile.Read(file, 1<<20)
		_ = file.Close()
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
	}
	pair, err := tls.X509KeyPair(parts[0], parts[1])
	if err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", certFile, keyFile, err)
	}
	return &pair, nil
}

// Link returns the address that opens the page in a browser.
func (s *Server) Link() string { return s.link(s.guard.Token()) }

func (s *Server) newToken(token string) {
	if s.config.NewLink != nil {
		s.config.NewLink(s.link(token))
	}
}

func (s *Server) link(token string) string {
	address := s.listener.Addr().(*net.TCPAddr)
	scheme, host := "http", address.IP.String()
	if s.certificate != nil {
		scheme, host = "https", hostOf(s.certificate.Leaf, address.IP)
	}
	link := scheme + "://" + net.JoinHostPort(host, strconv.Itoa(address.Port)) + "/"
	if token != "" {
		link += "?token=" + token
	}
	return link
}

// hostOf returns a name or address for which the certificate is valid, if there is one.
func hostOf(certificate *x509.Certificate, listening net.IP) string {
	if certificate.VerifyHostname(listening.String()) == nil {
		return listening.String()
	}
	for _, name := range certificate.DNSNames {
		if !strings.Contains(name, "*") {
			return name
		}
	}
	if len(certificate.IPAddresses) > 0 {
		return certificate.IPAddresses[0].String()
	}
	if listening.IsUnspecified() {
		name, _ := os.Hostname()
		return cmp.Or(name, listening.String())
	}
	return listening.String()
}

// Run serves the page until ctx is done. It goes on when the API is away, and shows that.
func (s *Server) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	handler, parts := assemble(s.config, s.guard.Root())
	for _, run := range parts {
		running.Go(func() { _ = run(ctx) }) // ends only with ctx
	}
	server := &http.Server{
		Handler:           s.guard.Wrap(handler),
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(s.config.Logger.Handler(), slog.LevelDebug),
		// Streams end with ctx, not with the browser.
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	running.Go(func() {
		<-ctx.Done()
		end, stop := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer stop()
		if server.Shutdown(end) != nil {
			_ = server.Close()
		}
	})
	var err error
	if s.certificate != nil {
		server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{*s.certificate}, MinVersion: tls.VersionTLS12}
		err = server.ServeTLS(s.listener, "", "")
	} else {
		err = server.Serve(s.listener)
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("serve the page: %w", err)
}
