// Package apiserver is the Docker API endpoint of `skep manage` and `skep daemon`: listeners, TLS,
// authorization plugins and systemd. It knows nothing of the handlers that it serves.
package apiserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/multiengine/info"
)

// Config configures the Docker API endpoint that users connect to.
type Config struct {
	Hosts    []string
	TLS      TLSFiles
	Insecure bool // allow plaintext TCP on addresses other than loopback
	CORS     bool
	// Experimental is reported in info, version and the header Docker-Experimental.
	Experimental bool

	AuthZPlugins []string // names, in the order in which they are called
	// MetricsAddr is the address that serves metrics and profiles; empty disables them.
	MetricsAddr string
	// ShutdownTimeout is how long requests in progress may continue after a stop; 0 means 10 s.
	ShutdownTimeout time.Duration

	// Reload triggers a reload of the certificates; nil disables that. It is never closed.
	Reload <-chan os.Signal
	// Inherited are the sockets passed by the service manager (socket activation).
	Inherited []*os.File
	// Notify reports the state of the process to the service manager; may be nil.
	Notify func(state string) error
}

// Server owns the listeners, TLS certificates and authorization plugins of the Docker API
// endpoint.
type Server struct {
	cfg         Config
	logger      *slog.Logger
	credentials *Credentials // nil without TLS
	metrics     *metrics.Metrics
	authorizer  *dockerapi.Authorizer // nil without plugins
	service     serviceManager

	listeners       []net.Listener
	metricsListener net.Listener // serves metrics; nil if they are disabled
}

// New finds the authorization plugins. c is loaded from cfg.TLS. The caller must call Close.
func New(ctx context.Context, cfg Config, c *Credentials, m *metrics.Metrics, logger *slog.Logger) (*Server, error) {
	s := &Server{
		cfg: cfg, logger: logger, credentials: c, metrics: m,
		service: serviceManager{notify: cfg.Notify, logger: logger},
	}
	var plugins []*dockerapi.Plugin
	for _, name := range cfg.AuthZPlugins {
		plugin, err := dockerapi.FindPlugin(ctx, name, dockerapi.DockerPluginDirs())
		if err != nil {
			dockerapi.NewAuthorizer(logger, plugins...).Close()
			return nil, err
		}
		plugins = append(plugins, plugin)
	}
	if len(plugins) > 0 {
		s.authorizer = dockerapi.NewAuthorizer(logger, plugins...)
	}
	return s, nil
}

// Options returns the options of the API handlers behind this server.
func (s *Server) Options(version func() apiversion.Version) dockerapi.Options {
	return dockerapi.Options{
		Logger: s.logger, APIVersion: version, Server: info.ServerVersion + " (linux)", CORS: s.cfg.CORS,
		Experimental: s.cfg.Experimental,
		Authorizer:   s.authorizer,
		Observe: func(o dockerapi.Observation) {
			s.metrics.Request(o.Method, o.Class, o.Status, o.Took)
		},
	}
}

// Open opens all listeners, or none if one fails. Connections wait until Serve is called.
func (s *Server) Open() (err error) {
	if s.listeners, err = s.listenAll(dockerapi.ListenOptions{TLS: s.credentials.Server(), Insecure: s.cfg.Insecure}); err != nil {
		return err
	}
	if s.metricsListener, err = s.listenMetrics(); err != nil {
		closeAll(s.listeners)
	}
	return err
}

// Serve handles requests with h until ctx is done and the requests in progress have ended.
// Whatever h needs must keep running until Serve has returned.
func (s *Server) Serve(ctx context.Context, h http.Handler) error {
	server := s.newServer(h)
	serving, served := context.WithCancel(context.WithoutCancel(ctx))
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer served()
	defer cancel()
	wg.Go(func() { s.watchReloads(ctx) })
	if s.metricsListener != nil {
		wg.Go(func() {
			if err := s.metrics.Serve(serving, s.metricsListener); err != nil {
				s.logger.Error("cannot serve metrics any more", "err", err,
					faultlog.UntilRestart("metrics"))
			}
		})
	}
	s.service.ready()
	wg.Go(func() {
		<-ctx.Done()
		s.service.stopping()
	})
	return server.Serve(ctx, s.listeners...)
}

// maxUserConnections bounds what clients can occupy before they are authenticated.
const maxUserConnections = 4096

// ServeUsers is like Serve for the listeners of users. h must authenticate their clients.
func (s *Server) ServeUsers(ctx context.Context, h http.Handler, listeners []net.Listener) {
	for _, l := range listeners {
		s.logger.Info("listening for users", "address", l.Addr().String())
	}
	server := s.newServer(h)
	server.MaxConnections = maxUserConnections
	if err := server.Serve(ctx, listeners...); err != nil {
		s.logger.Error("cannot serve users any more; restart skep", "err", err,
			faultlog.UntilRestart("users"))
	}
}

func (s *Server) newServer(h http.Handler) *dockerapi.Server {
	server := dockerapi.NewServer(h, s.logger)
	if s.cfg.ShutdownTimeout > 0 {
		server.Grace = s.cfg.ShutdownTimeout
	}
	return server
}

// watchReloads reloads the certificates each time that Reload receives a signal.
func (s *Server) watchReloads(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.cfg.Reload:
			s.service.reloading()
			s.reload()
			s.service.ready()
		}
	}
}

func (s *Server) reload() {
	if s.credentials == nil {
		s.logger.Info("nothing to reload: neither --tls nor --tlsverify is set")
		return
	}
	err := s.credentials.Reload()
	s.metrics.Reloaded(err == nil)
	if err != nil {
		s.logger.Error("reloading certificates failed; the previous ones stay in use", "err", err,
			faultlog.Lasting("reload", "Correct the files, and reload skep again."))
		return
	}
	faultlog.Ended(s.logger, "reload")
	s.logger.Info("certificates reloaded; they apply to new connections")
}

// Close releases the authorization plugins.
func (s *Server) Close() {
	if s.authorizer != nil {
		s.authorizer.Close()
	}
}

// listenAll opens a listener for each host, or none if one fails.
func (s *Server) listenAll(o dockerapi.ListenOptions) ([]net.Listener, error) {
	var listeners []net.Listener
	for _, host := range s.cfg.Hosts {
		opened, err := listen(host, s.cfg.Inherited, o)
		if err != nil {
			closeAll(listeners)
			return nil, err
		}
		for _, l := range opened {
			s.logger.Info("listening", "on", host, "address", l.Addr().String())
			s.warnIfExposed(host, l)
		}
		listeners = append(listeners, opened...)
	}
	if len(listeners) == 0 {
		return nil, errors.New("no address to listen on; give one with -H")
	}
	return listeners, nil
}

func listen(host string, inherited []*os.File, o dockerapi.ListenOptions) ([]net.Listener, error) {
	if strings.HasPrefix(host, "fd://") {
		return dockerapi.ListenInherited(host, inherited, o)
	}
	l, err := dockerapi.Listen(host, o)
	if err != nil {
		return nil, err
	}
	return []net.Listener{l}, nil
}

// warnIfExposed logs a warning if a listener accepts unauthenticated clients from other
// machines.
func (s *Server) warnIfExposed(host string, l net.Listener) {
	switch {
	case !dockerapi.Exposed(l) || s.cfg.TLS.Verify:
	case s.cfg.TLS.Enable:
		s.logger.Warn("API endpoint accepts unauthenticated clients; set --tlsverify and --tlscacert", "on", host)
	default:
		s.logger.Warn("API endpoint accepts unauthenticated clients without encryption, because --insecure is set; use --tlsverify with certificates", "on", host)
	}
}

// listenMetrics opens the address for metrics and profiles. It needs no client certificate,
// although profiles reveal much about what runs, so it is limited to loopback unless Insecure is
// set.
func (s *Server) listenMetrics() (net.Listener, error) {
	if s.cfg.MetricsAddr == "" {
		return nil, nil
	}
	l, err := dockerapi.Listen(s.cfg.MetricsAddr, dockerapi.ListenOptions{Insecure: true})
	if err != nil {
		return nil, fmt.Errorf("--metrics-addr: %w", err)
	}
	if dockerapi.Exposed(l) {
		if !s.cfg.Insecure {
			l.Close()
			return nil, fmt.Errorf("--metrics-addr %s: profiles tell what runs to anyone who can connect; use a loopback address, a unix socket, or --insecure if you must", s.cfg.MetricsAddr)
		}
		s.logger.Warn("metrics and profiles are served to unauthenticated clients", "on", s.cfg.MetricsAddr)
	}
	s.logger.Info("serving metrics and profiles", "address", l.Addr().String())
	return l, nil
}

func closeAll(listeners []net.Listener) {
	for _, l := range listeners {
		l.Close()
	}
}
