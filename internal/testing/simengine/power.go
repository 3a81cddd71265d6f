package simengine

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

// host is the machine of one engine in a fleet: its address and its power.
type host struct {
	engine           *Engine
	network, address string
	firstBoot        *boot
	nextBoot         chan *boot // from Start to run

	mu      sync.Mutex
	current *boot // nil while the engine has no power; guarded by mu
}

// boot is the time from power on to power off.
type boot struct {
	listener net.Listener
	ctx      context.Context
	cancel   context.CancelFunc
	ended    chan struct{} // closed by run when all goroutines have ended
}

func newBoot(l net.Listener) *boot {
	on, off := context.WithCancel(context.Background())
	return &boot{listener: l, ctx: on, cancel: off, ended: make(chan struct{})}
}

func newHost(e *Engine, l net.Listener) *host {
	first := newBoot(l)
	return &host{
		engine: e, network: l.Addr().Network(), address: l.Addr().String(),
		firstBoot: first, nextBoot: make(chan *boot), current: first,
	}
}

// run serves one boot after the other until ctx is done. Power changes happen here, so that they
// complete even if the caller of Crash or Start has been cancelled.
func (p *host) run(ctx context.Context) {
	for now := p.firstBoot; ; {
		stop := context.AfterFunc(ctx, now.cancel)
		Serve(now.ctx, p.engine, now.listener)
		stop()
		p.engine.powerCut()
		close(now.ended)
		select {
		case <-ctx.Done():
			return
		case now = <-p.nextBoot:
			p.engine.powerOn()
		}
	}
}

// Crash cuts an engine's power: its connections break, new ones are refused, and its containers have
// exited when it starts again. Run must be running.
func (f *Fleet) Crash(ctx context.Context, name string) error {
	p, err := f.find(name)
	if err != nil {
		return err
	}
	p.mu.Lock()
	last := p.current
	p.current = nil
	p.mu.Unlock()
	if last == nil {
		return fmt.Errorf("engine %s is already down; start it first", name)
	}
	last.cancel()
	select {
	case <-last.ended:
	case <-ctx.Done():
		return fmt.Errorf("crash engine %s: %w", name, ctx.Err())
	}
	return nil
}

// Start restores the power of a crashed engine at its old address. Its containers have exited,
// except for those with a restart policy. Run must be running.
func (f *Fleet) Start(ctx context.Context, name string) error {
	p, err := f.find(name)
	if err != nil {
		return err
	}
	p.mu.Lock()
	on := p.current != nil
	p.mu.Unlock()
	if on {
		return fmt.Errorf("engine %s is already running", name)
	}
	l, err := net.Listen(p.network, p.address)
	if err != nil {
		return fmt.Errorf("start engine %s: %w", name, err)
	}
	now := newBoot(l)
	select {
	case p.nextBoot <- now:
	case <-ctx.Done():
		l.Close()
		return fmt.Errorf("start engine %s: %w", name, ctx.Err())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = now
	return nil
}

func (f *Fleet) find(name string) (*host, error) {
	for _, p := range f.hosts {
		if p.engine.cfg.Name == name {
			return p, nil
		}
	}
	return nil, fmt.Errorf("there is no engine %q; the engines are %s to %s", name, f.hosts[0].engine.cfg.Name, f.hosts[len(f.hosts)-1].engine.cfg.Name)
}

// exitPowerCut is the exit code that Docker reports for containers that were running during a power
// failure.
const exitPowerCut = 255

// powerCut stops all containers without events.
func (e *Engine) powerCut() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.events.past = nil
	for _, c := range e.ordered {
		if c != nil && c.alive() {
			c.state, c.exitCode = exited, exitPowerCut
		}
	}
}

// powerOn does what an engine does with its containers at startup.
func (e *Engine) powerOn() {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now().UTC()
	for _, c := range slices.Clone(e.ordered) {
		switch {
		case c == nil || c.state != exited || c.exitCode != exitPowerCut:
		case c.autoRemove:
			e.drop(c)
		default:
			c.finished = now
			if c.restarts {
				_ = e.start(c) // as on a real engine, it stays stopped if its port is in use
			}
		}
	}
}
