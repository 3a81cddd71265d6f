package tunnel

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	// maxConns is the number of connections that one manager may have to a node.
	maxConns = 1024
	// Backoff between attempts to reach a manager. It must stay below controlTimeout, or a restarted manager would
	// begin to answer without this node's containers.
	minBackoff = 200 * time.Millisecond
	maxBackoff = 2 * time.Second
)

// Manager is a manager that may open connections.
type Manager struct{ NodeID string }

// ListenerConfig configures a Listener.
type ListenerConfig struct {
	// Managers returns the current managers, and a channel that is closed when they have changed.
	Managers func() ([]Manager, <-chan struct{})
	// Dial connects to a manager with Protocol and verifies its node ID.
	Dial   func(context.Context, Manager) (net.Conn, error)
	Logger *slog.Logger // nil discards
}

// Listener is the node's side: a net.Listener to which only managers can connect. The node is the server
// on each connection. For the manager of another node, Accept returns a [Conn].
type Listener struct {
	cfg      ListenerConfig
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

var _ net.Listener = (*Listener)(nil)

// NewListener returns a listener. Managers can connect while Run runs.
func NewListener(cfg ListenerConfig) *Listener {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Listener{cfg: cfg, accepted: make(chan net.Conn), closed: make(chan struct{})}
}

// Conn is a connection opened for a manager.
type Conn struct {
	net.Conn
	// Manager is the node ID of the manager.
	Manager string

	once      sync.Once
	openConns *atomic.Int32
	stopWatch func() bool // stops watching whether the manager is still one
}

// RemoteAddr returns the manager's node ID as an address.
func (c *Conn) RemoteAddr() net.Addr { return peerAddr(c.Manager) }

type peerAddr string

func (peerAddr) Network() string  { return "tunnel" }
func (a peerAddr) String() string { return string(a) }

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.once.Do(func() {
		c.openConns.Add(-1)
		c.stopWatch()
	})
	return c.Conn.Close()
}

// abort closes the connection so that the manager does not take its streams for complete.
func (c *Conn) abort() {
	if conn, ok := c.Conn.(interface{ Abort() error }); ok {
		_ = conn.Abort()
		return
	}
	_ = c.Conn.Close()
}

// CloseWrite closes the sending side.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}

// Accept implements net.Listener.
func (d *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-d.accepted:
		return conn, nil
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Open connections are kept.
func (d *Listener) Close() error {
	d.once.Do(func() { close(d.closed) })
	return nil
}

// Addr implements net.Listener.
func (d *Listener) Addr() net.Addr { return listenerAddr{} }

type listenerAddr struct{}

func (listenerAddr) Network() string { return "tunnel" }
func (listenerAddr) String() string  { return "managers" }

// Run keeps a control connection to each manager until ctx is done.
func (d *Listener) Run(ctx context.Context) {
	var lines sync.WaitGroup
	defer lines.Wait()
	kept := map[Manager]context.CancelFunc{}
	for {
		managers, changed := d.cfg.Managers()
		wanted := make(map[Manager]bool, len(managers))
		for _, m := range managers {
			wanted[m] = true
			if kept[m] != nil {
				continue
			}
			line, cancel := context.WithCancel(ctx)
			kept[m] = cancel
			lines.Go(func() {
				panics.Loop(line, "keep the tunnel to a manager", func(ctx context.Context) { d.maintainControl(ctx, m) })
			})
		}
		for m, cancel := range kept {
			if !wanted[m] {
				cancel()
				delete(kept, m)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			for _, cancel := range kept {
				cancel()
			}
			return
		}
	}
}

// maintainControl keeps a control connection to a manager and reconnects with a backoff.
func (d *Listener) maintainControl(ctx context.Context, m Manager) {
	pause := backoff.Backoff{Min: minBackoff, Max: maxBackoff, Jitter: 0.5}
	for ctx.Err() == nil {
		began := time.Now()
		err := d.runControl(ctx, m)
		if ctx.Err() != nil {
			return
		}
		d.cfg.Logger.Debug("control connection to a manager lost; reconnecting", "manager", m.NodeID, "err", err)
		if time.Since(began) > heartbeatTimeout {
			pause.Reset()
		}
		_ = pause.Wait(ctx)
	}
}

// runControl opens and serves one control connection.
func (d *Listener) runControl(ctx context.Context, m Manager) error {
	conn, err := d.dialHello(ctx, m, helloControl)
	if err != nil {
		return err
	}
	l := newControlConn(conn, bufio.NewReaderSize(conn, 512))
	var open atomic.Int32
	var connecting sync.WaitGroup
	defer connecting.Wait()
	return l.run(ctx, func() bool { return true }, func(token string) {
		if open.Add(1) > maxConns {
			open.Add(-1)
			_ = l.send(token) // on an error, run ends too
			return
		}
		connecting.Go(func() { d.openStream(ctx, m, token, &open) })
	})
}

// openStream opens a connection that a manager has requested. If that fails, the manager is normally
// notified through the control connection.
func (d *Listener) openStream(ctx context.Context, m Manager, token string, open *atomic.Int32) {
	conn, err := d.dialHello(ctx, m, helloStream+token)
	if err != nil {
		open.Add(-1)
		d.cfg.Logger.Debug("cannot open a connection for a manager", "manager", m.NodeID, "err", err)
		return
	}
	given := &Conn{Conn: conn, Manager: m.NodeID, openConns: open}
	given.stopWatch = context.AfterFunc(ctx, given.abort)
	select {
	case d.accepted <- given:
	case <-d.closed:
		given.Close()
	case <-ctx.Done():
		given.Close()
	}
}

func (d *Listener) dialHello(ctx context.Context, m Manager, hello string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connTimeout)
	defer cancel()
	conn, err := d.cfg.Dial(ctx, m)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	_, err = io.WriteString(conn, hello+"\n")
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}
