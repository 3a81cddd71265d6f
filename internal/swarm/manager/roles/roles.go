package roles

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Roles changes nodes to their desired roles. It runs on the leader.
type Roles struct {
	store  *store.Store
	raft   Raft
	nodeID string
	log    *slog.Logger
	logged map[string]string // last logged error by node ID, to log each only once
	// joining are managers that must be demoted but have not joined the raft cluster yet, with the
	// time at which they were first seen.
	joining map[string]time.Time
}

// Config configures [Roles]. Logger is optional.
type Config struct {
	Store  *store.Store
	Raft   Raft
	NodeID string // of this manager
	Logger *slog.Logger
}

// Raft gives access to the raft cluster.
type Raft interface {
	// Managers returns the members and their status, by node ID.
	Managers() map[string]*swarmv1.ManagerStatus
	// Remove returns an error if the others would lose the quorum.
	Remove(ctx context.Context, raftID uint64) error
	// Transfer transfers the leadership to another member.
	Transfer(ctx context.Context) error
}

// New returns a Roles. Call Run to start it.
func New(cfg Config) *Roles {
	r := &Roles{store: cfg.Store, raft: cfg.Raft, nodeID: cfg.NodeID, log: cfg.Logger}
	r.log = cmp.Or(r.log, slog.New(slog.DiscardHandler))
	return r
}

const (
	// stepTimeout limits one step.
	stepTimeout = 5 * time.Second
	// Failed steps are retried after minRetry. The delay doubles with each failure, up to maxRetry.
	minRetry = time.Second
	maxRetry = 30 * time.Second
	// checkInterval is how often members and nodes are compared when no node changes: there is no
	// event when a member joins.
	checkInterval = 5 * time.Second
	// joinTimeout is the time for a join in progress to complete. New join requests are rejected
	// once the node's desired role is worker.
	joinTimeout = 4 * time.Second
)

// Run works until ctx is canceled, and returns nil then.
func (r *Roles) Run(ctx context.Context) error {
	r.logged = make(map[string]string)
	for ctx.Err() == nil {
		r.follow(ctx)
	}
	return nil
}

// follow works until ctx is canceled or events were missed.
func (r *Roles) follow(ctx context.Context) {
	view, watch := r.store.Watch(store.KindNode)
	defer watch.Close()
	removed := missingNodes(view)
	retry := backoff.Backoff{Min: minRetry, Max: maxRetry}
	for {
		wait := checkInterval
		removed = r.cleanUp(ctx, removed)
		if r.reconcile(ctx) && len(removed) == 0 {
			retry.Reset()
		} else {
			wait = retry.Next()
		}
		if len(r.joining) > 0 {
			wait = minRetry
		}
		more, err := next(ctx, watch, wait)
		if err != nil {
			return
		}
		removed = append(removed, more...)
	}
}

// next blocks until a node is removed, or until the role of a node no longer matches the desired
// one, but at most for wait. It returns the removed nodes.
func next(ctx context.Context, watch *store.Watch, wait time.Duration) (removed []string, err error) {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		commit, err := watch.Next(waiting)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		matters := false
		for _, e := range commit.Events {
			node, ok := e.Object.(*swarmv1.Node)
			if !ok {
				continue
			}
			if e.Action == store.Remove {
				removed = append(removed, node.GetId())
				matters = true
				continue
			}
			old, _ := e.Old.(*swarmv1.Node)
			matters = matters || roleChanges(node) && !roleChanges(old)
		}
		if matters {
			return removed, nil
		}
	}
}

func roleChanges(node *swarmv1.Node) bool { return node.GetRole() != node.GetSpec().GetDesiredRole() }

// reconcile makes raft members and roles match the nodes' desired roles as far as possible. It
// reports whether everything is done.
func (r *Roles) reconcile(ctx context.Context) bool {
	done := true
	steps := plan(r.store.View(), r.raft.Managers(), r.nodeID)
	r.trackJoining(steps)
	for _, s := range steps {
		if since, comes := r.joining[s.nodeID]; comes && time.Since(since) < joinTimeout {
			done = false
			continue
		}
		if err := r.do(ctx, s); err != nil {
			done = false
			r.logFailure(ctx, s, err)
			continue
		}
		delete(r.logged, s.nodeID)
		r.log.Info("changed the role of a node", "node", s.nodeID, "step", s.action)
	}
	return done
}

// trackJoining records managers that may be joining. If such a manager became a worker now, it
// would stop just when the others add it to the quorum; in a cluster of two, there would be no
// majority to remove it again. So it is allowed to join first, and is removed afterwards.
func (r *Roles) trackJoining(steps []step) {
	joining := make(map[string]time.Time)
	for _, s := range steps {
		if s.action == demote && s.raftID == 0 {
			since, known := r.joining[s.nodeID]
			if !known {
				since = time.Now()
			}
			joining[s.nodeID] = since
		}
	}
	r.joining = joining
}

func (r *Roles) do(ctx context.Context, s step) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	switch s.action {
	case transferLeadership:
		return r.raft.Transfer(ctx)
	case demote:
		if s.raftID != 0 {
			if err := r.raft.Remove(ctx, s.raftID); err != nil {
				return err
			}
		}
		return r.setRole(ctx, s.nodeID, swarmv1.NodeRole_WORKER)
	default:
		return r.setRole(ctx, s.nodeID, swarmv1.NodeRole_MANAGER)
	}
}

// setRole sets a node's role, if it is still the desired one.
func (r *Roles) setRole(ctx context.Context, nodeID string, role swarmv1.NodeRole) error {
	return r.store.Update(ctx, func(tx *store.Tx) error {
		node := tx.Nodes.Get(nodeID)
		if node == nil || node.GetSpec().GetDesiredRole() != role || node.GetRole() == role {
			return nil
		}
		node = store.Copy(node)
		node.Role = role
		return tx.Update(node)
	})
}

// logFailure logs the error of a step, unless it was logged already.
func (r *Roles) logFailure(ctx context.Context, s step, err error) {
	if ctx.Err() != nil || r.logged[s.nodeID] == err.Error() {
		return
	}
	r.logged[s.nodeID] = err.Error()
	r.log.Error("cannot change the role of a node; retrying", "node", s.nodeID, "step", s.action, "error", err)
}
