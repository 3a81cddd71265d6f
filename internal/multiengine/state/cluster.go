// Package state is what a manager knows of the engines of a cluster: which there are and which
// answer, where each container is, and what is reserved on them. It owns the engines and their
// goroutines (under [Cluster.Run]). The packages beside it answer requests with it.
package state

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// Config configures a Cluster. The fields that cluster.Config has too are described there.
type Config struct {
	Policy *placement.Policy
	TLS    *tls.Config
	Logger *slog.Logger // nil for none
	Dial   engine.DialFunc

	RefreshMin, RefreshMax time.Duration
	ProbeInterval          time.Duration
	FailureRetry           int

	NodeAttributes  func(address string) *NodeAttributes
	Swarm           Swarm
	OnRequest       func(context.Context, *engine.Engine, *engine.Request, int, error)
	OnChange        func(*engine.Engine)
	NodeNames       bool
	StandaloneSwarm bool
	OwnNode         func() string
	RunHere         bool

	// Observer is notified of changes. It must be set if Run is called.
	Observer Observer
}

// Observer is notified of changes. Its methods are called from the engines' goroutines and must
// not block.
type Observer interface {
	// EnginesChanged is called after engines have joined or left the cluster.
	EnginesChanged()
	// EngineRemoved is called when an engine has left the cluster, before it is disconnected.
	EngineRemoved(*engine.Engine)
	EngineState(e *engine.Engine, from, to engine.State)
	// EngineContainers is called before the change is in the index.
	EngineContainers(e *engine.Engine, put, gone []*engine.Container)
	EngineEvent(*engine.Engine, engine.Event)
}

// maxInventories is the maximum number of engines whose first inventory is read concurrently.
const maxInventories = 64

// Cluster is what a manager knows of the engines of a cluster. Its methods are safe for concurrent
// use.
type Cluster struct {
	// Config must not be changed.
	Config Config
	// Listeners are the clients that listen to events.
	Listeners engine.Listeners
	// inventories limits the concurrent first inventories.
	inventories engine.Limiter
	running     sync.WaitGroup                // the engines' goroutines
	version     atomic.Pointer[cachedVersion] // the last result of APIVersion

	// changes is incremented when anything but containers changes on an engine. Data
	// computed from all engines is cached until then.
	changes atomic.Uint64

	// scheduling is held while an engine is selected for a container, never during a request
	// to an engine.
	scheduling sync.Mutex
	reserved   map[*Reservation]struct{} // guarded by scheduling
	departed   []departedEngine          // guarded by scheduling
	roster     nodeSet

	mu       sync.RWMutex
	members  map[string]*Member // by address; guarded by mu, as are all below
	admitted map[string]*Member // by engine ID
	ordered  []*Member          // sorted by name; replaced, never modified
	engines  []*engine.Engine   // those of ordered, in the same order
	joined   []*Member          // added since the last reorder
	index    index
	// hidden are the IDs of containers that are not shown, because others have replaced
	// them.
	hidden map[string]bool
}

// Member is an engine of a cluster, with what is cached about it.
type Member struct {
	*engine.Engine
	cancel     context.CancelFunc
	view       nodeCache
	removed    atomic.Bool                    // no longer part of the cluster
	attributes atomic.Pointer[NodeAttributes] // nil if there are no additional properties
	// reservations are those of containers that are being created on this engine; guarded by
	// Cluster.scheduling.
	reservations map[*Reservation]struct{}
	// shown are the engine's properties that its containers in the index were last given;
	// guarded by Cluster.mu.
	shown shownEngine
}

// shownEngine holds the properties of an engine that a container's list entry contains.
type shownEngine struct{ name, ip string }

func shownOf(e *engine.Engine) shownEngine { return shownEngine{e.Name(), PublicIP(e)} }

// New returns the state of a cluster without engines.
func New(cfg Config) (*Cluster, error) {
	if cfg.Policy == nil {
		return nil, fmt.Errorf("cluster needs a placement policy")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.OnChange == nil {
		cfg.OnChange = func(*engine.Engine) {}
	}
	return &Cluster{
		Config:      cfg,
		inventories: engine.NewLimiter(maxInventories),
		reserved:    map[*Reservation]struct{}{},
		roster:      newNodeSet(),
		members:     map[string]*Member{},
		admitted:    map[string]*Member{},
		index:       newIndex(),
	}, nil
}

// Run applies the lists of engine addresses from discovery until ctx is done, then
// disconnects all engines. It keeps the last list if the channel is closed.
func (c *Cluster) Run(ctx context.Context, lists <-chan []string) {
	defer c.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return
		case list, ok := <-lists:
			if !ok {
				<-ctx.Done()
				return
			}
			c.setAddresses(ctx, list)
		}
	}
}

// setAddresses adds and removes members so that they match the addresses. It removes first,
// so that an engine may change its address.
func (c *Cluster) setAddresses(ctx context.Context, addresses []string) {
	wanted := make(map[string]bool, len(addresses))
	for _, a := range addresses {
		addr, err := engine.ParseAddress(a)
		if err != nil {
			c.Config.Logger.Error("engine not added", "err", err)
			continue
		}
		wanted[addr.String()] = true
	}
	c.mu.Lock()
	var left []*Member
	for addr, m := range c.members {
		if !wanted[addr] {
			m.removed.Store(true)
			left = append(left, m)
			delete(c.members, addr)
			c.dropContainers(m.Engine, m.Containers())
		}
	}
	// Under the same lock as their containers, so that no response contains one without the other.
	c.setOrder(slices.DeleteFunc(slices.Clone(c.ordered), func(m *Member) bool { return m.removed.Load() }))
	c.mu.Unlock()
	for _, m := range left {
		c.Config.Logger.Info("engine left", "addr", m.Address(), "engine", m.Name())
		c.Config.Observer.EngineRemoved(m.Engine)
		c.scheduling.Lock()
		c.recordDeparture(m)
		c.roster.remove(m)
		c.scheduling.Unlock()
		m.cancel()
	}
	for addr := range wanted {
		if err := c.add(ctx, addr); err != nil {
			c.Config.Logger.Error("engine not added", "addr", addr, "err", err)
		}
	}
	c.updateProbeIntervals()
	c.Config.Observer.EnginesChanged()
	c.reorder()
}

func (c *Cluster) add(ctx context.Context, addr string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.members[addr] != nil {
		return nil
	}
	m := &Member{view: newNodeCache(&c.Config)}
	m.attributes.Store(c.attributesOf(addr))
	var listeners *engine.Listeners
	if c.InSwarm() {
		listeners = &c.Listeners
	}
	e, err := engine.New(engine.Config{
		Sent: c.Config.OnRequest, IP: c.addressOf(m), Node: c.nodeOf(m), Multiplexes: m.multiplexes,
		Address: addr, TLS: c.Config.TLS, Observer: (*observer)(c), Admit: c.admit,
		Logger: c.Config.Logger, Dial: c.Config.Dial, Inventories: c.inventories, Listeners: listeners,
		RefreshMin: c.Config.RefreshMin, RefreshMax: c.Config.RefreshMax,
		ProbeInterval: c.Config.ProbeInterval, FailureRetry: c.Config.FailureRetry, NodeIsUp: m.isUp,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	m.Engine, m.cancel = e, cancel
	if at := m.attributes.Load(); at != nil {
		e.SetMaintenance(at.Unschedulable)
	}
	c.members[addr] = m
	c.joined = append(c.joined, m)
	c.running.Go(func() { e.Run(ctx) })
	return nil
}

// admit accepts an engine unless another one has the same ID.
func (c *Cluster) admit(e *engine.Engine, id *engine.Identity) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.members[e.Address().String()]
	if m == nil || m.Engine != e {
		return fmt.Errorf("engine at %s is no longer part of the cluster", e.Address())
	}
	if other := c.admitted[id.ID]; other != nil && other != m {
		return fmt.Errorf("ID duplicated. %s shared by this node %s and another node %s", id.ID, e.Address(), other.Address())
	}
	c.revokeAdmission(e)
	c.admitted[id.ID] = m
	return nil
}

// revokeAdmission removes an engine from c.admitted; c.mu must be held.
func (c *Cluster) revokeAdmission(e *engine.Engine) {
	maps.DeleteFunc(c.admitted, func(_ string, m *Member) bool { return m.Engine == e })
}

// reorder sorts the members by name, in natural order. Those whose name is not known yet
// come first.
func (c *Cluster) reorder() {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Start from the previous order: sorting is fast if little has changed.
	ordered := make([]*Member, 0, len(c.members))
	for _, m := range append(c.ordered[:len(c.ordered):len(c.ordered)], c.joined...) {
		if !m.removed.Load() {
			ordered = append(ordered, m)
		}
	}
	c.joined = nil
	slices.SortFunc(ordered, func(a, b *Member) int {
		if hasIdentity(a) != hasIdentity(b) {
			if hasIdentity(b) {
				return -1
			}
			return 1
		}
		if order := CompareNatural(a.Name(), b.Name()); order != 0 {
			return order
		}
		return CompareNatural(a.Address().String(), b.Address().String())
	})
	c.setOrder(ordered)
}

// setOrder replaces the ordered members; c.mu must be held.
func (c *Cluster) setOrder(ordered []*Member) {
	c.ordered = ordered
	c.engines = make([]*engine.Engine, len(ordered))
	for i, m := range ordered {
		c.engines[i] = m.Engine
	}
	c.changes.Add(1)
}

func hasIdentity(m *Member) bool { return m.Identity() != nil }

// Members returns all members, sorted by name, including pending ones. The slice must not be
// modified.
func (c *Cluster) Members() []*Member {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.ordered
}

// Engines returns all engines, sorted by name, including pending ones. The slice must not be
// modified.
func (c *Cluster) Engines() []*engine.Engine {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.engines
}

// Answering returns the engines that are reachable now, sorted by name.
func (c *Cluster) Answering() []*engine.Engine {
	var out []*engine.Engine
	for _, e := range c.Engines() {
		if e.Answers() {
			out = append(out, e)
		}
	}
	return out
}

// ByAddress returns all engines by address.
func (c *Cluster) ByAddress() map[string]*engine.Engine {
	c.mu.RLock()
	defer c.mu.RUnlock()
	engines := make(map[string]*engine.Engine, len(c.members))
	for address, m := range c.members {
		engines[address] = m.Engine
	}
	return engines
}

// EngineAt returns the engine with an address, or nil.
func (c *Cluster) EngineAt(address string) *engine.Engine {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if m := c.members[address]; m != nil {
		return m.Engine
	}
	return nil
}

// EngineOfNode returns the engine with the given [engine.Identity] ID.
func (c *Cluster) EngineOfNode(id string) (*engine.Engine, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if m := c.admitted[id]; m != nil {
		return m.Engine, nil
	}
	return nil, Errorf(errdefs.ErrNotFound, "no engine has the ID %s", id)
}
