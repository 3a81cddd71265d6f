package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent/executor"
)

// ErrRemoved is returned by Run when the managers report that this node is no longer part of the
// swarm. The node can only leave, and join again.
var ErrRemoved = errors.New("this node was removed from the swarm: run \"docker swarm leave --force\" here, and join again if it should be part of it")

// ErrClone is returned by Run when the managers report that another machine has this node's session.
var ErrClone = errors.New("this machine is a clone of another node of the swarm")

const (
	// The delay before the next session attempt grows from firstPause to maxPause. It is
	// randomized to half of that on average, so that nodes which lost a manager together
	// reconnect one after the other. A new leader waits longer than maxPause for its nodes.
	firstPause = 100 * time.Millisecond
	maxPause   = 4 * time.Second
	// A swarm that accepted a session will probably soon accept the next one. So the agent
	// reconnects immediately if the last session lasted at least stableSession, else after
	// reconnectPause at most.
	stableSession  = 2 * time.Second
	reconnectPause = 500 * time.Millisecond
	// maxRefusals is the number of consecutive refusals after which a node considers itself
	// removed. One is not enough because a single manager's state may be outdated. Reaching it
	// takes some seconds.
	maxRefusals = 6
)

// longOutage is a time without a session that an election or a restart of a manager does not explain.
const longOutage = 10 * time.Second

// Config configures an agent. All fields before Race are required.
type Config struct {
	// Connect opens a connection to a manager; on a manager, to the manager itself. done closes
	// the connection and is called exactly once; good reports whether the manager responded
	// properly.
	Connect func(ctx context.Context) (conn *grpc.ClientConn, done func(good bool), err error)
	// Describe returns the current description of this node. It is called often, and must return
	// quickly.
	Describe func(ctx context.Context) (*swarmv1.NodeDescription, error)
	// DescriptionChanged receives a value when Describe must be called at once; may be nil.
	DescriptionChanged <-chan struct{}
	// Messages is called with each session message, in order: this node's object, the managers,
	// the network keys, the root certificates. It must not block for long.
	Messages func(*swarmv1.SessionMessage)
	// Race makes a call through all managers at once, and returns when one has succeeded or all have
	// failed. Connect then prefers the manager that succeeded. It may be nil.
	Race func(ctx context.Context, call func(context.Context, *grpc.ClientConn) error)
	// Instance is a random ID of this process, by which managers recognize clones; may be empty.
	Instance string
	// Executor runs the node's tasks; nil for a node that runs none.
	Executor executor.Executor
	// Replaceable reports whether another node could run the node's tasks; nil if that is unknown.
	// If none could, the session continues while the engine does not respond.
	Replaceable func() bool
	// Halted receives a value while the engine is away and no task runs on, if some data then waits for a failover. The session
	// ends at once, and not only after engineTimeout. It may be nil.
	Halted <-chan struct{}
	// Outage is called with the reason of each failed attempt once the node has had no session for a while, and
	// with nil when that ends. It may be nil.
	Outage func(error)
	// Dir is the directory for the agent's state, which is stored in worker/tasks.db. If it is
	// "", nothing is stored: a restarted agent then knows no tasks until it has reached a
	// manager.
	Dir    string
	Logger *slog.Logger
}

// Agent maintains the node's session with the managers.
type Agent struct {
	cfg     Config
	refresh wake.Signal
	worker  *worker // nil without an executor
	contact lastContact

	redescribe wake.Signal // like Config.DescriptionChanged
	inOutage   atomic.Bool // see Config.Outage

	// The fields below are used only by Run.
	sessionID        string
	sessionTimeout   time.Duration            // how long to wait for a session to begin
	heartbeatTimeout time.Duration            // minimum timeout of a heartbeat
	swarmSize        int                      // the number of nodes; 0 if no manager has sent it
	description      *swarmv1.NodeDescription // the last one sent to the managers
}

// New returns an agent. It does nothing until Run is called.
func New(cfg Config) *Agent {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	a := &Agent{cfg: cfg, refresh: wake.New(), sessionTimeout: initialSessionTimeout, heartbeatTimeout: minHeartbeatTimeout}
	a.contact.changed, a.redescribe = wake.New(), wake.New()
	a.cfg.Outage = func(err error) {
		a.inOutage.Store(err != nil)
		if cfg.Outage != nil {
			cfg.Outage(err)
		}
	}
	if cfg.Executor != nil {
		a.worker = newWorker(cfg)
	}
	return a
}

// Refresh starts a new session over a new connection, with a new node description. It is called
// when the node's certificate or role has changed.
func (a *Agent) Refresh() { a.refresh.Notify() }

// Run maintains the session until ctx is canceled, then returns nil. It returns ErrRemoved if the
// node was removed from the swarm. The node's tasks keep running after it returns. It must be
// called only once.
func (a *Agent) Run(ctx context.Context) error {
	if a.worker == nil {
		return a.maintainSession(ctx)
	}
	working, cancel := context.WithCancel(ctx)
	finish, err := a.worker.open(working, a.cfg.Dir)
	if err != nil {
		cancel()
		return err
	}
	defer finish()
	defer cancel()
	return a.maintainSessionWhileEngineResponds(ctx)
}

func (a *Agent) maintainSession(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var fallback sync.WaitGroup
	defer fallback.Wait()
	defer cancel()
	a.contact.record(contact{at: time.Now(), period: unknownPeriod, sessionID: a.sessionID, swarmSize: a.swarmSize})
	if a.cfg.Race != nil {
		fallback.Go(func() { panics.Loop(ctx, "send fallback heartbeats", a.sendFallbackHeartbeats) })
	}
	defer a.cfg.Outage(nil)
	var pause time.Duration
	refused, lost := 0, time.Now()
	for {
		start := time.Now()
		begun, err := a.runSession(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if begun {
			lost = time.Now()
		}
		if errors.Is(err, errRefresh) {
			continue
		}
		if !begun && status.Code(err) == codes.AlreadyExists {
			return ErrClone
		}
		var turn time.Duration
		if begun {
			refused, pause = 0, min(pause, reconnectPause)
			if time.Since(start) >= stableSession {
				pause, turn = 0, reconnectDelay(a.swarmSize, err)
			}
		}
		if !begun && isRemoval(err) {
			if refused++; refused == maxRefusals {
				return ErrRemoved
			}
		}
		if time.Since(lost) >= longOutage {
			a.cfg.Outage(err)
		}
		if pause < maxPause { // an outage may last for days
			a.cfg.Logger.Warn("no session with the managers; retrying", "err", err)
		}
		pause = min(firstPause+2*pause, maxPause)
		if backoff.Sleep(ctx, turn+rand.N(pause)) != nil {
			return nil
		}
	}
}

// reconnectDelay returns how long a node waits after a stable session has ended with err. When the
// leader fails, all sessions end at once, and thousands of TLS handshakes would delay the election. So
// nodes take their turns after it: a millisecond for each, and at most 5 seconds in all, because
// managers wait ten seconds from the last heartbeat for a node whose connection was closed.
func reconnectDelay(swarmSize int, err error) time.Duration {
	spread := min(time.Duration(swarmSize)*time.Millisecond, 3*time.Second)
	if spread == 0 || status.Code(err) != codes.Unavailable {
		return 0
	}
	return min(spread, 2*time.Second) + rand.N(spread)
}

// isRemoval reports whether a manager refused a session because the node was removed.
func isRemoval(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.NotFound
}
