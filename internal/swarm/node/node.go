package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/diskspace"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/lease"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Config configures a Node.
type Config struct {
	// Dir is the state directory. Only one node may use it at a time.
	Dir string
	// Listen and Advertise are defaults for requests without addresses, and replace the saved
	// addresses after a restart. If empty, the node chooses.
	Listen, Advertise string
	// ControlSocket is the path of the manager's unix socket for local programs; "" for none.
	ControlSocket string
	// UnlockKey unlocks the manager at startup; if empty, call [Node.Unlock].
	UnlockKey string
	// Join is the swarm that Run joins, unless the node is already in one; may be nil. An earlier join
	// that did not succeed is then discarded, so that a wrong address or token can be corrected.
	Join *JoinRequest
	// Strategy is the task placement strategy while this node leads: "spread" (also if empty) or
	// "binpack".
	Strategy string
	// RunOptions says which options of docker run services may have, if this node leads.
	RunOptions runoptions.Policy
	// Volumes are the settings for local volumes, if this node leads.
	Volumes localvolume.Settings
	// Tick is the Raft tick interval, and ElectionTicks the ticks without a heartbeat before an
	// election; 0 for the defaults.
	Tick          time.Duration
	ElectionTicks int
	// JoinTimeout is how long Join and Unlock block; 0 means 20 s. A leaving manager waits half as
	// long for the other managers.
	JoinTimeout time.Duration
	// Ephemeral is for simulated nodes, which never restart and of which one process runs thousands:
	// the node neither locks Dir nor stores its tasks, so it keeps no file open.
	Ephemeral bool
	// DialOptions are added to those of the agent's connections to managers.
	DialOptions []grpc.DialOption
	// Findings gets the problems of the node and its manager; nil discards them.
	Findings *finding.Set
	Logger   *slog.Logger // nil discards
	// UserListen and UserSocket are the TCP address and the path at which the daemon serves users; empty for none.
	// The node only reports them.
	UserListen, UserSocket string
}

// Components are the parts of the daemon that a node uses. They are passed to Run and not to New,
// because most of them also use the node. All but Describe are optional.
type Components struct {
	// Describe returns the machine's properties. It may be slow or fail without affecting the
	// membership.
	Describe  func(context.Context) (*swarmv1.NodeDescription, error)
	Executor  executor.Executor // runs the swarm's tasks on this node; it must outlive the node
	Networks  Networks
	EngineAPI EngineAPI
	Engines   Engines
	Leases    *lease.Keeper // may be nil
	Audit     *audit.Log    // for the manager
	// ResolveImage is for the manager; may be nil.
	ResolveImage manager.ResolveFunc
	// Subnets returns the subnets that the machine uses, which new networks avoid.
	Subnets func() ([]netip.Prefix, error)
	// DescriptionChanged receives a value when the managers need a new result of Describe at once.
	DescriptionChanged <-chan struct{}
	// PortConflicts is for Node.PortConflicts.
	PortConflicts func(*swarmv1.Service) []extension.PortConflict
}

// Node is this machine's membership in a swarm. Its methods block until Run has loaded the previous
// state, and fail after Run has ended.
type Node struct {
	cfg       Config
	log       *slog.Logger
	folder    folder
	ifaces    ifaces
	now       func() time.Time
	freeSpace func(dir string) (int64, error)
	// instance is a random ID of this process. Unlike all that is on disk, a clone does not share it.
	instance string

	operation chan struct{} // semaphore: one operation at a time
	loaded    chan struct{} // closed by Run when the previous state is loaded
	ended     chan struct{} // closed when Run accepts no more operations

	// The arguments of Run, written before loaded is closed.
	runCtx     context.Context
	components Components

	changed wake.Broadcast // see Changed

	mu       sync.Mutex  // guards the fields below, and those of member that say so
	state    state       // changed only by moveTo
	err      error       // why the node is locked or has failed, or why it is retrying
	member   *membership // nil if none could be started
	settings *settings   // as on disk; immutable
}

// New returns a node. It accesses no file before Run.
func New(cfg Config) *Node {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.JoinTimeout = cmp.Or(cfg.JoinTimeout, defaultJoinTimeout)
	return &Node{
		cfg: cfg, log: cfg.Logger, folder: folder(cfg.Dir), ifaces: systemInterfaces, now: time.Now,
		operation: make(chan struct{}, 1), loaded: make(chan struct{}), ended: make(chan struct{}),
		state: inactive, instance: randomid.New(), freeSpace: diskspace.Free,
	}
}

// Run restores the previous membership and maintains it until ctx is done. It returns an error only
// if the state directory cannot be used; [Node.Local] reports all others.
func (n *Node) Run(ctx context.Context, components Components) error {
	defer close(n.ended)
	unlock, err := n.folder.lock()
	if err != nil {
		return err
	}
	if n.cfg.Ephemeral {
		unlock()
	} else {
		defer unlock()
	}
	n.runCtx, n.components = ctx, components
	if err := n.resume(); err != nil {
		return err
	}
	close(n.loaded)
	var watching sync.WaitGroup
	defer watching.Wait()
	if !n.cfg.Ephemeral {
		watching.Go(func() { panics.Loop(ctx, "watch the node's health", n.watchHealth) })
	}
	if n.cfg.Join != nil {
		n.joinAtStart(ctx)
	}
	<-ctx.Done()
	n.operation <- struct{}{} // never released: no operation starts after this one
	n.stopMembership()
	return nil
}

// lock excludes other processes from the state directory.
func (f folder) lock() (unlock func(), err error) {
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return nil, fmt.Errorf("make the state directory: %w", err)
	}
	file, err := os.OpenFile(f.path("lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the state directory: %w", err)
	}
	if err := lockFile(file); err != nil {
		file.Close()
		return nil, fmt.Errorf("state directory %s is in use by another skep process: choose another --state-dir", f)
	}
	return func() { file.Close() }, nil
}

// resume restores the previous membership, and completes or undoes an interrupted operation.
func (n *Node) resume() error {
	set, err := n.folder.settings()
	if err != nil {
		n.dropMembership(nil, err)
		return nil
	}
	if set == nil {
		return nil
	}
	switch set.Step {
	case founding:
		n.log.Warn("creation of a swarm was interrupted; removing its state")
		return n.folder.removeAll()
	case leaving:
		n.log.Info("leaving the swarm was interrupted; now completed")
		_ = n.removeTasks() // errors are logged
		return n.folder.removeAll()
	}
	if set.Step == joining {
		_, identity, _ := n.load(set, nil)
		switch {
		case identity != nil: // interrupted before the settings were updated
			set, err = n.folder.saveStep(set, member)
			if err != nil {
				return err
			}
		case n.cfg.Join != nil:
			return n.folder.removeAll()
		}
	}
	set, err = n.applyAddresses(set)
	if err != nil {
		n.dropMembership(set, err)
		return nil
	}
	kek, err := parseOptionalKey(n.cfg.UnlockKey)
	if err != nil {
		return fmt.Errorf("--unlock-key: %w", err)
	}
	files, identity, err := n.load(set, kek)
	if err != nil {
		n.dropMembership(set, err)
		return nil
	}
	n.start(set, files, identity, nil)
	return nil
}

// applyAddresses returns set with the addresses from this start's flags and from the machine's
// current interfaces.
func (n *Node) applyAddresses(set *settings) (*settings, error) {
	now := *set
	var err error
	listen, advertise := n.cfg.Listen, n.cfg.Advertise
	if listen == set.ReplacedListen && advertise == set.ReplacedAdvertise {
		listen, advertise = "", ""
	} else {
		now.ReplacedListen, now.ReplacedAdvertise = "", ""
	}
	if listen != "" {
		if now.Listen, err = listenAddress(listen, n.ifaces); err != nil {
			return set, err
		}
	}
	if advertise != "" {
		if now.Advertise, err = advertiseAddress(advertise, now.Listen, n.ifaces); err != nil {
			return set, err
		}
		now.Local, now.Follows = hostOf(now.Advertise), false
	}
	if now.Follows {
		n.forgetAbsentInterfaces(&now)
	}
	return n.followAddresses(set, now)
}

// load reads the node's identity, which is nil if the node has no certificate yet.
func (n *Node) load(set *settings, kek []byte) (*ca.Files, *ca.Identity, error) {
	files, err := ca.OpenFiles(n.folder.path(certFolder))
	if err != nil {
		return nil, nil, err
	}
	identity, err := files.Load(kek)
	switch {
	case errors.Is(err, ca.ErrNone) && set.Join != nil:
		return files, nil, nil
	case errors.Is(err, ca.ErrLocked), errors.Is(err, ca.ErrWrongKey):
		return nil, nil, ErrLocked
	case err != nil:
		return nil, nil, fmt.Errorf("%w: restore %s, or leave the swarm with --force and join again", err, n.folder.path(certFolder))
	}
	// A manager can renew its own expired certificate once it leads.
	if n.expired(identity) && !raftlog.Exists(n.folder.path(raftFolder)) {
		return nil, nil, expiredError{ownExpiry(identity)}
	}
	return files, identity, nil
}

func (n *Node) expired(identity *ca.Identity) bool {
	_, until := identity.Validity()
	return n.now().After(until)
}

// dropMembership records that no membership runs. err is the reason, or nil if the node is in no
// swarm.
func (n *Node) dropMembership(set *settings, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.member, n.settings = nil, set
	switch {
	case err == nil:
		n.moveTo(inactive, nil)
	case errors.Is(err, ErrLocked):
		n.moveTo(locked, err)
	default:
		n.moveTo(failed, err)
	}
}

// membership returns the node's current membership, or nil.
func (n *Node) membership() *membership {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.member
}

// runWhile runs do with a context that is cancelled when holds returns false. It calls holds after
// each change of the node.
func (n *Node) runWhile(ctx context.Context, holds func() bool, do func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		_ = n.waitUntil(ctx, func() bool { return !holds() }) // an error means that do has ended
	})
	do(ctx)
}

// waitUntil blocks until reached returns true or ctx is done. It calls reached after each change of
// the node.
func (n *Node) waitUntil(ctx context.Context, reached func() bool) error {
	for changed := n.Changed(); !reached(); changed = n.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// AwaitStart blocks until Run has read the state directory and, on a manager, until the manager serves requests or
// has failed. Before that, Local shows no swarm, or no manager. It returns early if ctx is done.
func (n *Node) AwaitStart(ctx context.Context) {
	select {
	case <-n.loaded:
	case <-ctx.Done():
		return
	}
	_ = n.waitUntil(ctx, func() bool { return !n.isStartingManager() })
}

func (n *Node) isStartingManager() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.member
	return m != nil && m.identity != nil && m.needsManager() && m.manager == nil && n.err == nil
}

// Changed returns a channel that is closed when the result of Local may have changed. Call it before
// Local.
func (n *Node) Changed() <-chan struct{} { return n.changed.Next() }

// begin blocks until the node is free for another operation. The caller must call end.
func (n *Node) begin(ctx context.Context) (end func(), err error) {
	select {
	case <-n.loaded:
	case <-n.ended:
		return nil, errStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case n.operation <- struct{}{}:
	case <-n.runCtx.Done():
		return nil, errStopped
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if n.runCtx.Err() != nil {
		<-n.operation
		return nil, errStopped
	}
	return func() { <-n.operation }, nil
}
