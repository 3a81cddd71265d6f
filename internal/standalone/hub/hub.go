package hub

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// Limits for a single connection.
const (
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 10 * time.Second
	writeTimeout      = 30 * time.Second
	idleTimeout       = 2 * time.Minute
	maxHeader         = 8 << 10 // bytes
	maxConnections    = 4096    // further ones are not accepted yet
	// shutdownGrace is how long open requests may continue after a stop.
	shutdownGrace = 5 * time.Second
)

// DefaultRate is the number of requests per second allowed to one client, with bursts of four times
// as many: enough for thousands of engines behind one address.
const DefaultRate = 100.0

// Config configures a Hub.
type Config struct {
	Listen []string // "host:port" each, at least one
	Data   string   // database file; created if it does not exist

	TLSCert, TLSKey string // PEM files; both or none
	// Insecure allows plaintext on addresses other than loopback, where the network can read the
	// tokens.
	Insecure bool

	// Reload triggers a reload of certificate and key; nil for none. It must not be closed. The
	// files are also reloaded when they change.
	Reload <-chan os.Signal

	Limits Limits
	Rate   float64 // requests per second of one client; 0 means DefaultRate
	Logger *slog.Logger
}

// Hub is a running token service.
type Hub struct {
	cfg       Config
	store     *store
	certs     *certificates // nil without TLS
	listeners []net.Listener
}

// New opens the file and the listeners. The caller must call Run, which closes them.
func New(cfg Config) (*Hub, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Rate <= 0 {
		cfg.Rate = DefaultRate
	}
	h := &Hub{cfg: cfg}
	if (cfg.TLSCert == "") != (cfg.TLSKey == "") {
		return nil, errors.New("--tlscert and --tlskey go together: set both or none")
	}
	var err error
	if cfg.TLSCert != "" {
		if h.certs, err = loadCertificates(cfg.TLSCert, cfg.TLSKey); err != nil {
			return nil, err
		}
	}
	if len(cfg.Listen) == 0 {
		return nil, errors.New("no address to listen on: set --listen")
	}
	for _, addr := range cfg.Listen {
		l, err := h.listen(addr)
		if err != nil {
			h.closeListeners()
			return nil, err
		}
		h.listeners = append(h.listeners, l)
	}
	if h.store, err = openStore(cfg.Data, cfg.Limits); err != nil {
		h.closeListeners()
		return nil, err
	}
	if err := h.store.renewAll(time.Now()); err != nil {
		h.closeListeners()
		return nil, errors.Join(fmt.Errorf("write the hub's file: %w", err), h.store.db.Close())
	}
	return h, nil
}

func (h *Hub) closeListeners() {
	for _, l := range h.listeners {
		l.Close()
	}
}

func (h *Hub) listen(addr string) (net.Listener, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("--listen %q: write host:port: %w", addr, err)
	}
	open := h.certs == nil && !dockerapi.IsLoopback(host)
	if open && !h.cfg.Insecure {
		return nil, fmt.Errorf("refusing to listen on %s without TLS: anyone on the way could read the tokens and change the clusters; give --tlscert and --tlskey, a loopback address, or --insecure to allow it", addr)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	if open {
		h.cfg.Logger.Warn("this address is served without TLS: anyone on the way can read the tokens and change the clusters", "on", l.Addr().String())
	}
	l = netutil.LimitListener(l, maxConnections)
	if h.certs != nil {
		return tls.NewListener(l, &tls.Config{
			MinVersion:     tls.VersionTLS12,
			NextProtos:     []string{"h2", "http/1.1"},
			GetCertificate: h.certs.get,
		}), nil
	}
	return l, nil
}

// URLs returns the URLs of the hub, in the order of Config.Listen.
func (h *Hub) URLs() []string {
	scheme := "http://"
	if h.certs != nil {
		scheme = "https://"
	}
	var urls []string
	for _, l := range h.listeners {
		urls = append(urls, scheme+l.Addr().String())
	}
	return urls
}

// Run serves until ctx is done, waits shutdownGrace for open requests, and closes the listeners and
// the file. It must be called only once.
func (h *Hub) Run(ctx context.Context) error {
	server := &http.Server{
		Handler:           newAPI(h.store, h.cfg.Rate, h.cfg.Logger),
		ReadHeaderTimeout: readHeaderTimeout, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeader,
		ErrorLog:       slog.NewLogLogger(h.cfg.Logger.Handler(), slog.LevelDebug),
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var serving, upkeep sync.WaitGroup
	upkeep.Go(func() { h.store.expireLoop(ctx, h.cfg.Logger) })
	if h.certs != nil {
		upkeep.Go(func() { h.certs.watch(ctx, h.cfg.Reload, h.cfg.Logger) })
	}
	errs := make(chan error, len(h.listeners)) // buffered, so that no sender blocks
	for _, l := range h.listeners {
		serving.Go(func() {
			if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				errs <- err
			}
		})
	}
	var err error
	select {
	case <-ctx.Done():
	case err = <-errs:
	}
	grace, stop := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer stop()
	if server.Shutdown(grace) != nil {
		server.Close()
	}
	serving.Wait()
	cancel()
	upkeep.Wait()
	// Close waits for transactions of requests that exceeded shutdownGrace.
	return errors.Join(err, h.store.db.Close())
}
