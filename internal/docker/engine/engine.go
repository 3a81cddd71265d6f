package engine

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
)

// Observer receives changes of an engine. Its methods are called in order, from the engine's
// goroutines and from callers of the Refresh methods. They must not block and must not call
// methods that modify the engine.
type Observer interface {
	// EngineState is called when the state changes; err is the reason, if any.
	EngineState(e *Engine, from, to State, err error)
	// EngineContainers is called with the containers that are new or changed, and those that are
	// gone.
	EngineContainers(e *Engine, put, gone []*Container)
	// EngineObjects is called when images, networks, volumes or the identity have changed, or
	// the health within the same state.
	EngineObjects(e *Engine)
	// EngineEvent is called for each event of the engine.
	EngineEvent(e *Engine, ev Event)
}

// Config configures an Engine. New sets the defaults.
type Config struct {
	Address  string      // host:port, tcp://host:port or unix:///path
	TLS      *tls.Config // nil for plaintext
	Observer Observer
	// Admit is called before the engine becomes healthy for the first time, or with a new ID. An
	// error keeps the engine pending and is shown to users.
	Admit  func(*Engine, *Identity) error
	Logger *slog.Logger
	Dial   DialFunc
	// IP returns the address at which the engine's published ports are reachable; nil means the
	// host of Address.
	IP func() string
	// Node returns the ID and the name under which a swarm knows the engine's node. They replace
	// those that the engine reports. Nil for an engine outside a swarm.
	Node func() (id, name string)
	// Multiplexes reports whether the engine's node accepts HTTP/2 without TLS; nil means that it does not.
	Multiplexes func() bool
	// NodeIsUp reports whether the swarm gets heartbeats from the engine's node; nil means that it does not.
	NodeIsUp func() bool
	// Sent is called after each request sent through [Engine.Do], [Engine.Call] or
	// [Engine.Hijack], with the status of the response, or an error if there was none. May be
	// nil.
	Sent func(ctx context.Context, e *Engine, r *Request, status int, err error)
	// Inventories limits how many engines that share it read their first inventory at the same
	// time; may be nil.
	Inventories Limiter
	// Listeners is set for the engines of a swarm. Their inventories lack the containers of tasks, and the Observer is
	// sure to get the events of tasks only while there are listeners.
	Listeners *Listeners

	RefreshMin, RefreshMax time.Duration // range of the random interval between full refreshes; default 30 s to 60 s
	ProbeInterval          time.Duration // between health checks of a healthy engine; default 3 s
	ProbeTimeout           time.Duration // default 2 s
	FailureRetry           int           // consecutive failed probes until the engine is Unhealthy; default 3
	CallTimeout            time.Duration // for requests that skep sends by itself; default 30 s
}

func (c *Config) setDefaults() {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Dial == nil {
		c.Dial = NetworkDial()
	}
	if c.Admit == nil {
		c.Admit = func(*Engine, *Identity) error { return nil }
	}
	setDefault(&c.RefreshMin, 30*time.Second)
	setDefault(&c.RefreshMax, max(60*time.Second, c.RefreshMin))
	setDefault(&c.ProbeInterval, 3*time.Second)
	setDefault(&c.ProbeTimeout, 2*time.Second)
	setDefault(&c.CallTimeout, 30*time.Second)
	setDefault(&c.FailureRetry, 3)
}

func setDefault[T comparable](v *T, value T) {
	var zero T
	if *v == zero {
		*v = value
	}
}

const (
	identityInterval = 5 * time.Minute
	retryMin         = time.Second
	retryMax         = 30 * time.Second
	// After a failed probe, the next one follows soon, so that a dead engine is detected within
	// seconds.
	reprobe    = 250 * time.Millisecond
	reprobeMax = 5 * time.Second
	// restartProbes is the number of frequent probes after the engine has become unhealthy,
	// before the interval grows. They cover at least 4 s: a daemon that restarts must be
	// detected before its containers are recreated elsewhere.
	restartProbes = 32
	// inventoryWait is the maximum time an engine waits for the Inventories limiter. After that
	// it reads its inventory anyway, because engines that hang must not block the others.
	inventoryWait = 10 * time.Second
)

// errAnotherEngine is returned when the address now belongs to an engine with another ID.
var errAnotherEngine = errors.New("another engine answers at this address")

// Engine is the client for one Docker Engine. Its methods are safe for concurrent use.
type Engine struct {
	cfg         Config
	addr        Address
	transport   *http.Transport
	multiplexed *multiplexed

	identity  atomic.Pointer[Identity]
	seq       atomic.Uint64 // sequence number of the last inventory request
	dirty     dirtyQueue
	tasks     tasks
	announced announcements
	poke      wake.Signal
	seed      maphash.Seed // for the hashes of responses
	// answers is read without locking, because callers check it for each of ten thousand
	// containers.
	answers atomic.Bool
	// probeInterval is a time.Duration.
	probeInterval atomic.Int64
	refreshFactor atomic.Int64

	containers *containerTable
	images     versioned[ImageSet]
	networks   versioned[[]*Network]
	volumes    versioned[[]*Volume]

	// transitions is held while the state changes and the observer is notified, so that notifications
	// are in order. Lock it before mu.
	transitions sync.Mutex

	mu          sync.Mutex
	state       State     // guarded by mu, as are all below
	maintenance bool      // requested by the user
	failures    int       // consecutive failed probes
	lastErr     error     // shown to users until the next success
	updated     time.Time // time of the last response
	connected   time.Time
	alive       context.Context
	die         context.CancelFunc
	streams     context.Context // canceled and replaced when the engine's node is lost
	endStreams  context.CancelFunc
}

// New creates an engine. Run connects it.
func New(cfg Config) (*Engine, error) {
	addr, err := ParseAddress(cfg.Address)
	if err != nil {
		return nil, err
	}
	if cfg.Observer == nil {
		return nil, errors.New("engine needs an observer")
	}
	cfg.setDefaults()
	if cfg.RefreshMax < cfg.RefreshMin {
		return nil, errors.New("max refresh interval cannot be less than min refresh interval")
	}
	e := &Engine{cfg: cfg, addr: addr, poke: wake.New(), seed: maphash.MakeSeed(), updated: time.Now()}
	e.transport, e.multiplexed = e.newTransport(), e.newMultiplexed()
	e.tasks.paused = map[string]bool{}
	e.SetIntervals(cfg.ProbeInterval, 1)
	e.containers = newContainerTable(func(put, gone []*Container) { cfg.Observer.EngineContainers(e, put, gone) })
	told := func() { cfg.Observer.EngineObjects(e) }
	e.images.changed, e.networks.changed, e.volumes.changed = told, told, told
	e.alive, e.die = context.WithCancel(context.Background())
	e.streams, e.endStreams = context.WithCancel(context.Background())
	return e, nil
}

// Run connects to the engine and follows it until ctx is done. It must be called only once. When
// it returns, the engine is Disconnected and its inventory is empty.
func (e *Engine) Run(ctx context.Context) {
	defer e.disconnect()
	delay := backoff.Backoff{Min: retryMin, Max: retryMax, Jitter: 0.5}
	for {
		began := time.Now()
		err := panics.Contain(ctx, panics.Work{Name: "follow an engine", Object: e.Address().String()}, e.connectAndServe)
		if ctx.Err() != nil {
			return
		}
		e.becomePending(err)
		if time.Since(began) > retryMax {
			delay.Reset()
		}
		pause := delay.Next()
		if e.cfg.NodeIsUp != nil && e.cfg.NodeIsUp() { // its containers are missing from all lists meanwhile
			pause = min(pause, reprobeMax)
		}
		e.waitRetry(ctx, pause)
	}
}

// connectAndServe validates the engine and follows it until ctx is done or another engine
// answers at its address. It always returns an error.
func (e *Engine) connectAndServe(ctx context.Context) error {
	id, err := e.askIdentity(ctx)
	if err != nil {
		return err
	}
	if err := e.cfg.Admit(e, id); err != nil {
		return err
	}
	e.setIdentity(id)
	ctx, cancel := context.WithCancel(ctx)
	wg, ctx := panics.NewGroup(ctx)
	defer func() { _ = wg.Wait() }() // its goroutines return no errors
	defer cancel()

	// Open the event stream before reading the inventory, so that no change is missed.
	stream := &eventStream{log: newEventLog(), last: id.engineTime}
	body, err := e.openEvents(ctx, stream)
	if err != nil {
		return fmt.Errorf("open event stream: %w", err)
	}
	if e.cfg.Listeners != nil {
		wg.Go(func() error {
			e.followTasks(ctx, stream.log)
			return nil
		})
	}
	// changedID has a buffer of one and is never closed.
	changedID := make(chan error, 1)
	wg.Go(func() error {
		e.followEvents(ctx, stream, body, func(ctx context.Context) error {
			err := e.checkIdentity(ctx)
			if errors.Is(err, errAnotherEngine) {
				trySend(changedID, err)
				e.RetryNow()
			}
			if err == nil {
				e.dirty.mark((*dirtySet).inventory)
			}
			return err
		})
		return nil
	})
	if err := e.readFirst(ctx); err != nil {
		return fmt.Errorf("first inventory: %w", err)
	}
	e.becomeHealthy()
	defer e.startRefreshes(ctx, changedID)()
	return e.probeUntil(ctx, changedID)
}

// readFirst reads the first inventory when the limiter allows it. Then it closes the connections
// that this has opened: until they time out, those of a thousand engines would use more memory
// than the inventories.
func (e *Engine) readFirst(ctx context.Context) error {
	turn, cancel := context.WithTimeout(ctx, inventoryWait)
	defer cancel()
	if e.cfg.Inventories.Acquire(turn) == nil {
		defer e.cfg.Inventories.Release()
	}
	defer e.transport.CloseIdleConnections()
	seq := e.seq.Add(1)
	if err := readInParallel(ctx, seq, e.readImages, e.readNetworks, e.readVolumes); err != nil {
		return err
	}
	// Containers come last: users see them at once, but can use them only when the engine is healthy.
	return e.readAllContainers(ctx, seq)
}

// trySend sends an error unless another one is still in the buffer.
func trySend(ch chan<- error, err error) {
	select {
	case ch <- err:
	default:
	}
}

// probeUntil checks the engine's health until ctx is done or the engine's ID has changed.
func (e *Engine) probeUntil(ctx context.Context, changedID <-chan error) error {
	again := backoff.Backoff{Min: reprobe, Max: reprobeMax, Jitter: 0.5}
	nextFull := time.Now().Add(e.refreshDelay())
	nextIdentity := time.Now().Add(identityInterval)
	for {
		select {
		case err := <-changedID:
			return err
		default:
		}
		if !e.waitForProbe(ctx, &again) {
			return ctx.Err()
		}
		if err := e.probe(ctx); err != nil {
			if errors.Is(err, errAnotherEngine) {
				return err
			}
			continue
		}
		now := time.Now()
		if now.After(nextFull) {
			e.dirty.mark((*dirtySet).inventory)
			nextFull = now.Add(e.refreshDelay())
		}
		if now.After(nextIdentity) {
			e.ReadIdentitySoon()
			nextIdentity = now.Add(identityInterval)
		}
	}
}

func (e *Engine) refreshDelay() time.Duration {
	d := e.cfg.RefreshMin
	if spread := e.cfg.RefreshMax - e.cfg.RefreshMin; spread > 0 {
		d += rand.N(spread)
	}
	return d * time.Duration(e.refreshFactor.Load())
}

// SetIntervals sets the time between probes of a healthy engine, and a factor for the time between full
// refreshes. They apply after the next probe or refresh, and must be positive.
func (e *Engine) SetIntervals(probe time.Duration, refreshFactor int) {
	e.probeInterval.Store(int64(probe))
	e.refreshFactor.Store(int64(refreshFactor))
}

// waitForProbe waits until the next probe is due. It returns false if ctx has ended. A failed
// request triggers the first probe early, but no further ones: otherwise many simultaneous
// failures would mark an engine as unhealthy within an instant. After failed probes, it waits
// according to the backoff again, which grows once the engine has been unhealthy for some
// seconds.
func (e *Engine) waitForProbe(ctx context.Context, again *backoff.Backoff) bool {
	e.mu.Lock()
	failures := e.failures
	e.mu.Unlock()
	if failures == 0 {
		interval := time.Duration(e.probeInterval.Load())
		began := time.Now()
		if !e.waitRetry(ctx, alignToGrid(began, interval*3/4+rand.N(interval/2+1))) {
			return false
		}
		// Keep a minimum distance to the previous probe, however many requests fail.
		early := min(reprobe, interval/2) - time.Since(began)
		return early <= 0 || backoff.Sleep(ctx, early) == nil
	}
	if failures <= e.cfg.FailureRetry+restartProbes {
		again.Reset()
	}
	return again.Wait(ctx) == nil
}

// probeGrid is the grid to which probes are aligned, so that a process with many engines wakes up
// once for all probes that are due.
const probeGrid = 50 * time.Millisecond

// alignToGrid shortens d so that it ends on a multiple of probeGrid. Intervals shorter than ten times that are
// returned unchanged.
func alignToGrid(began time.Time, d time.Duration) time.Duration {
	if d < 10*probeGrid {
		return d
	}
	return d - time.Duration(began.Add(d).UnixNano())%probeGrid
}

// probe checks the engine's health and updates its state.
func (e *Engine) probe(ctx context.Context) error {
	pinging, cancel := context.WithTimeout(ctx, e.cfg.ProbeTimeout)
	defer cancel()
	err := e.getUnversioned(pinging, "/_ping", nil)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		e.probeFailed(probeError(err, e.cfg.ProbeTimeout))
		return err
	}
	if e.State() != Unhealthy {
		e.probeSucceeded()
		return nil
	}
	// The engine has recovered. Verify that it is the same engine, and refresh its inventory,
	// before reporting it as healthy.
	if err := e.checkIdentity(ctx); err != nil {
		if !errors.Is(err, errAnotherEngine) {
			e.probeFailed(probeError(err, e.cfg.CallTimeout))
		}
		return err
	}
	if err := e.readAll(ctx, e.seq.Add(1)); err != nil {
		e.probeFailed(probeError(err, e.cfg.CallTimeout))
		return err
	}
	e.becomeHealthy()
	return nil
}

// probeError shortens the error of a failed probe for `docker info`, which already shows the
// engine's name.
func probeError(err error, timeout time.Duration) error {
	var unreachable *UnreachableError
	if errors.As(err, &unreachable) {
		err = unreachable.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no answer within %s", timeout)
	}
	return err
}

// checkIdentity reads the identity again. It returns errAnotherEngine if the ID has changed.
func (e *Engine) checkIdentity(ctx context.Context) error {
	id, err := e.askIdentity(ctx)
	if err != nil {
		return err
	}
	if old := e.Identity(); old != nil {
		if old.ID != id.ID {
			return fmt.Errorf("%w: %s shows up with another ID: %s instead of %s", errAnotherEngine, e.addr, id.ID, old.ID)
		}
		if old.OwnID != id.OwnID { // the inventory of one engine must never appear under the ID of another
			return fmt.Errorf("%w: the engine of node %s has a new ID", errAnotherEngine, id.Name)
		}
		if id.IP == "" {
			id.IP = old.IP // resolving the host name has failed this time
		}
	}
	e.setIdentity(id)
	return nil
}

func (e *Engine) setIdentity(id *Identity) {
	e.identity.Store(id)
	e.cfg.Observer.EngineObjects(e)
}

// ReadIdentitySoon makes the engine read its identity again in the background.
func (e *Engine) ReadIdentitySoon() { e.dirty.mark(func(d *dirtySet) { d.identity = true }) }

// RetryNow triggers an immediate probe or connection attempt.
func (e *Engine) RetryNow() { e.poke.Notify() }

// waitRetry waits for d or until RetryNow is called. It returns false if ctx has ended first.
func (e *Engine) waitRetry(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
	case <-e.poke:
	}
	return true
}
