package dns

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

// Names resolves the names that one container can see. It must be safe for concurrent use, and
// must not block.
type Names interface {
	// Find returns the addresses of a name, which is in lower case and without the trailing
	// dot. known is true for names of the swarm, even without addresses. The caller does not
	// modify the result.
	Find(name string) (addrs []netip.Addr, known bool)
	// NameOf returns the name of an address, or "" if it is not the swarm's.
	NameOf(addr netip.Addr) string
}

// Client describes a container that is served. All fields but Container are required.
type Client struct {
	// Container identifies the client in the log.
	Container string
	// UDP and TCP are the sockets that receive its queries. Serve closes them.
	UDP net.PacketConn
	TCP net.Listener
	// Names resolves the names of the swarm for this container.
	Names Names
	// Forward connects to the upstream resolver; network is udp or tcp. It is called
	// concurrently, once per forwarded query, and must return when ctx is done.
	Forward func(ctx context.Context, network string) (net.Conn, error)
}

// Config configures a Server. Zero values select the defaults.
type Config struct {
	Logger *slog.Logger // slog.Default()
	// Patience is the timeout of the upstream resolver; default 2 s.
	Patience time.Duration
	// Waiting limits the queries of one client that wait for the upstream resolver; default
	// 256.
	Waiting int
	// WaitingInAll limits those of all clients together; default 2048. Each client may have a
	// few more, so that others cannot block it.
	WaitingInAll int
}

// Server is the DNS server of a node's containers.
type Server struct {
	log        *slog.Logger
	patience   time.Duration
	maxWaiting int
	shared     chan struct{} // one element per query in a shared slot
}

// New returns a server without clients.
func New(cfg Config) *Server {
	return &Server{
		log:        cmp.Or(cfg.Logger, slog.Default()),
		patience:   cmp.Or(cfg.Patience, 2*time.Second),
		maxWaiting: cmp.Or(cfg.Waiting, 256),
		shared:     make(chan struct{}, cmp.Or(cfg.WaitingInAll, 2048)),
	}
}

// Serve answers a client's queries until ctx is done, and returns nil then. It returns an
// error if a socket was closed by another party. Either way, both sockets are closed and all
// goroutines have ended.
func (s *Server) Serve(ctx context.Context, c Client) error {
	running, stop := context.WithCancelCause(ctx)
	p := &servedClient{
		Client: c,
		log:    s.log.With("container", c.Container),
		slots:  newQuerySlots(s.maxWaiting, s.shared),
	}
	p.udp = newResolver("udp", c.Forward, s.patience, &p.goroutines)
	p.tcp = newResolver("tcp", c.Forward, s.patience, &p.goroutines)
	work := panics.Work{Name: "serve DNS", Object: c.Container}
	p.goroutines.Go(func() { stop(panics.Retry(running, work, p.serveUDP)) })
	p.goroutines.Go(func() { stop(p.serveTCP(running)) })

	<-running.Done()
	_ = c.UDP.Close()
	_ = c.TCP.Close()
	p.goroutines.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(running)
}

// servedClient is the state of a client while it is served.
type servedClient struct {
	Client
	log        *slog.Logger
	slots      *querySlots
	udp, tcp   *resolver
	goroutines sync.WaitGroup // the client's goroutines
}

// pause waits after a temporary error of a socket, such as a lack of file descriptors:
// otherwise the loop would use a whole CPU and flood the log.
func (p *servedClient) pause(ctx context.Context, err error) {
	p.log.Warn("cannot receive DNS queries; retrying", "err", err)
	_ = backoff.Sleep(ctx, time.Second)
}
