package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/standalone/kvstore"
)

// DefaultTTL is the leader lease TTL.
const DefaultTTL = 20 * time.Second

// Bounds of the default for Config.Settle.
const (
	settlesPerTTL = 100
	settleMin     = 50 * time.Millisecond
	settleMax     = 500 * time.Millisecond
)

// keyBelowPrefix is the leader's key, which managers of standalone Docker Swarm use too.
const keyBelowPrefix = "docker/swarm/leader"

// Config configures an Election.
type Config struct {
	Store kvstore.Store
	// Prefix is the path in the store that contains all keys of this cluster; it may be empty.
	Prefix string
	// Advertise is this manager's HOST:PORT for other managers. It must be unique.
	Advertise string
	// TTL is the leader lease TTL: how long after its last renewal the lock of a failed manager
	// expires; 0 means DefaultTTL.
	TTL time.Duration
	// Settle is how long a manager waits between getting the lock and acting as primary. A lock
	// expires for its holder and for the store at nearly the same time: this covers clock
	// differences and delays in the holder's process. 0 means a hundredth of TTL, within 50 ms to
	// 500 ms; a negative value means no wait.
	Settle time.Duration
	Logger *slog.Logger // nil discards
}

// Election campaigns for one manager and tracks the current primary. Its methods are safe for
// concurrent use and may be called before Run.
type Election struct {
	cfg Config
	key string
	// recheck makes follow read the store.
	recheck wake.Signal

	changed wake.Broadcast // notified at every change of the fields below

	mu     sync.Mutex // guards the fields below
	leader string     // address last read from the store; "" if there is none
	term   *term      // nil unless this manager is primary
}

// term is a period during which this manager holds the lock.
type term struct {
	lock   kvstore.Lock
	ctx    context.Context // done when the term has ended
	cancel context.CancelCauseFunc
}

func (t *term) isActive() bool {
	if t == nil || t.ctx.Err() != nil {
		return false
	}
	select {
	case <-t.lock.Lost():
		// The goroutine that cancels ctx may not have run yet.
		return false
	default:
		return true
	}
}

// ErrNotPrimary is the cause of the cancellation of a TermContext.
var ErrNotPrimary = errors.New("this manager is not, or is no longer, the primary")

var (
	errLockLost  = errors.Join(ErrNotPrimary, errors.New("the primary's lock expired or was lost"))
	errLockTaken = errors.Join(ErrNotPrimary, errors.New("the store has another holder of the primary's lock"))
)

// New returns an election without a known primary.
func New(cfg Config) (*Election, error) {
	if cfg.Store == nil {
		return nil, errors.New("an election needs a key-value store: leader election is only supported with consul, etcd and zookeeper discovery")
	}
	if err := CheckAddress(cfg.Advertise); err != nil {
		return nil, err
	}
	if cfg.TTL < 0 {
		return nil, fmt.Errorf("the time to live of the primary's lock must be positive, and is %s", cfg.TTL)
	}
	cfg.TTL = cmp.Or(cfg.TTL, DefaultTTL)
	if cfg.Settle == 0 {
		cfg.Settle = min(max(cfg.TTL/settlesPerTTL, settleMin), settleMax)
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Election{
		cfg: cfg, key: strings.TrimPrefix(path.Join(cfg.Prefix, keyBelowPrefix), "/"),
		recheck: wake.New(),
	}, nil
}

// IsPrimary reports whether this manager is the primary. It is false as soon as another manager may
// hold the lock. Use TermContext to cancel work at that time instead of polling.
func (e *Election) IsPrimary() bool {
	e.mu.Lock()
	t := e.term
	e.mu.Unlock()
	return t.isActive()
}

// TermContext returns a context that is done when this manager's current term as primary ends, with
// the cause ErrNotPrimary or that of Run's context. If this manager is not the primary, it is
// already done. Each term has its own context, so that decisions of one term are not carried out in
// the next.
func (e *Election) TermContext() context.Context {
	e.mu.Lock()
	t := e.term
	e.mu.Unlock()
	if t.isActive() {
		return t.ctx
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(ErrNotPrimary)
	return ctx
}

// Primary returns the address of the current primary. ok is false if none is known, and also while
// the store has this manager's own address but it is not primary (not yet, or no longer): a manager
// never gets its own address.
func (e *Election) Primary() (address string, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term.isActive() {
		return e.cfg.Advertise, true
	}
	if e.leader == "" || e.leader == e.cfg.Advertise {
		return "", false
	}
	return e.leader, true
}

// Role returns this manager's role for users: "primary", or "replica" with the address of the
// primary, which is empty if unknown.
func (e *Election) Role() (role, primary string) {
	if e.IsPrimary() {
		return "primary", ""
	}
	primary, _ = e.Primary()
	return "replica", primary
}

// Changed returns a channel that is closed when the results of IsPrimary or Primary may have
// changed. Call it before them to miss no change.
func (e *Election) Changed() <-chan struct{} { return e.changed.Next() }

// update calls change with mu held, and notifies waiters if it returns true.
func (e *Election) update(change func() bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if change() {
		e.changed.Notify()
	}
}

// Run campaigns and tracks the primary until ctx is done. It then ends the term and releases the
// lock, so that another manager takes over at once. Errors of the store are logged and retried. Run
// must be called only once.
func (e *Election) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { e.follow(ctx) })
	wg.Go(func() { e.campaign(ctx) })
	wg.Wait()
	e.update(func() bool { e.leader = ""; return true })
	return nil
}
