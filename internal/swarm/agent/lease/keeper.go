// Package lease is a node's part in automatic failovers. As a home, the node renews its leases, and passes their ends on
// to the fences of its tasks. As the node of a standby, it vouches for the home while the managers have no majority.
//
// The package never stops a task, and a fence closes without it. docs/design/failover.md has the rules.
package lease

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// renewInterval is the time between two renewals, and retryInterval that after a failed one.
	renewInterval, retryInterval = 5 * time.Second, time.Second
	// askTimeout limits a question to the managers, and fenceTimeout the work on all fences.
	askTimeout, fenceTimeout = 4 * time.Second, 15 * time.Second
	// A shutdown waits for a move for up to moveTimeout, but only for electionTimeout without an answer of the managers.
	moveTimeout, electionTimeout = 5 * time.Minute, 15 * time.Second
)

// ErrOldManagers means that no manager has answered, and that one is too old to know of leases.
var ErrOldManagers = errors.New("the managers do not support leases")

// Config configures a Keeper. Only Findings may be nil.
type Config struct {
	// Ask returns a manager's answer, from a state that is not older than the call.
	Ask func(context.Context) (*skepv1.LeasesResponse, error)
	// AskWitness reports whether another node vouches for a lease; see [Keeper.Vouches].
	AskWitness func(ctx context.Context, nodeID, leaseID string) bool
	Fences     Fences
	// File keeps the last answer through a restart of skep. It must not survive a reboot.
	File     string
	Findings *finding.Set
}

// Fences cuts tasks off from all clients. Both methods do nothing for a task that does not run.
type Fences interface {
	// Fence lets a task serve until some time, and no longer, even if this process ends.
	Fence(ctx context.Context, taskID string, until time.Time) error
	// Unfence lets a task serve without a limit.
	Unfence(ctx context.Context, taskID string) error
}

// Keeper keeps the leases of a node. It is safe for concurrent use.
type Keeper struct {
	cfg    Config
	answer atomic.Pointer[skepv1.LeasesResponse] // the latest one
	// isIdle is set while the node has no leases, and no fence is left to remove. The leader calls Read when that changes.
	isIdle atomic.Bool

	// turn orders all questions and changes of fences, so that no older answer overrides a newer one. It guards the
	// fields below.
	turn     *semaphore.Weighted
	ends     map[string]time.Time // by the ID of a lease; empty until this process has renewed it
	unfenced []string             // IDs of the tasks that are known to have no fence
	saved    *skepv1.LeasesResponse
	// mayHaveFences is set once Config.File exists. Most nodes never hold a lease, and need not look for fences.
	mayHaveFences bool
}

// New returns a Keeper.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, turn: semaphore.NewWeighted(1), saved: new(skepv1.LeasesResponse)}
	data, err := os.ReadFile(cfg.File)
	k.mayHaveFences = err == nil
	_ = proto.Unmarshal(data, k.saved) // it is written in one step
	k.answer.Store(k.saved)
	return k
}

// Run renews the leases until ctx is done.
func (k *Keeper) Run(ctx context.Context) {
	for pause := time.Duration(0); backoff.Sleep(ctx, pause) == nil; {
		pause = renewInterval
		if k.isIdle.Load() {
			continue
		}
		err := k.Read(ctx)
		isAtRisk := func(l *skepv1.Lease) bool { return err != nil || !l.GetValid() }
		if slices.ContainsFunc(k.answer.Load().GetHeld(), isAtRisk) {
			pause = retryInterval
		}
	}
}

// Read asks the managers, renews the leases and sets the fences. If it returns nil, the node will never again act on a
// state from before the call.
func (k *Keeper) Read(ctx context.Context) error {
	if err := k.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.turn.Release(1)
	end := time.Now().Add(localvolume.LeaseTime)
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answer, err := k.cfg.Ask(asking)
	if err != nil {
		answer = k.answer.Load()
	}
	hasLeases := len(answer.GetHeld())+len(answer.GetWitnessed()) > 0
	k.isIdle.Store(k.isIdle.Load() && !hasLeases)
	k.answer.Store(answer)
	k.renew(ctx, end, err == nil)
	localErr := errors.Join(k.save(), k.setFences(ctx))
	k.report(localErr)
	if err == nil || errors.Is(err, ErrOldManagers) {
		k.isIdle.Store(!hasLeases && localErr == nil)
	}
	return errors.Join(err, localErr)
}

// renew extends the valid leases to end. Unless the managers have just answered, it asks their witnesses.
func (k *Keeper) renew(ctx context.Context, end time.Time, isAnswered bool) {
	held := k.answer.Load().GetHeld()
	isGranted := make([]bool, len(held))
	var asking sync.WaitGroup
	for i, l := range held {
		asking.Go(func() {
			isGranted[i] = isAnswered && l.GetValid() || !isAnswered && k.cfg.AskWitness(ctx, l.GetPeerId(), l.GetId())
		})
	}
	asking.Wait()
	ends := map[string]time.Time{}
	for i, l := range held {
		ends[l.GetId()] = k.ends[l.GetId()]
		if isGranted[i] {
			ends[l.GetId()] = end
		}
	}
	k.ends = ends
}

func (k *Keeper) save() error {
	leases := &skepv1.LeasesResponse{Held: k.answer.Load().GetHeld(), Witnessed: k.answer.Load().GetWitnessed()}
	if proto.Equal(leases, k.saved) {
		return nil
	}
	k.mayHaveFences = true
	data, _ := proto.Marshal(leases) // it has just been decoded
	if err := durable.WriteFile(k.cfg.File, data, 0o600); err != nil {
		return err
	}
	k.saved = leases
	return nil
}

// setFences brings the fences up to date. Those of all other tasks stay as they are, and close by themselves.
func (k *Keeper) setFences(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	var work errgroup.Group
	for id, end := range k.taskEnds() {
		if !end.IsZero() { // or else the fence still has the end that an earlier process has set
			work.Go(func() error { return k.cfg.Fences.Fence(ctx, id, end) })
		}
	}
	free := k.answer.Load().GetFreeTaskIds()
	for _, id := range free {
		if k.mayHaveFences && !slices.Contains(k.unfenced, id) {
			work.Go(func() error { return k.cfg.Fences.Unfence(ctx, id) })
		}
	}
	k.unfenced = nil
	if err := work.Wait(); err != nil {
		return err
	}
	k.unfenced = free
	return nil
}

// taskEnds returns the end of the first lease of each task that has one.
func (k *Keeper) taskEnds() map[string]time.Time {
	ends := map[string]time.Time{}
	for _, l := range k.answer.Load().GetHeld() {
		for _, id := range l.GetTaskIds() {
			if other, found := ends[id]; !found || k.ends[l.GetId()].Before(other) {
				ends[id] = k.ends[l.GetId()]
			}
		}
	}
	return ends
}

// report posts a finding while tasks are fenced, or are about to be because of err.
func (k *Keeper) report(err error) {
	f := finding.Finding{Check: finding.Volume, Subject: "lease"}
	for _, end := range k.taskEnds() {
		if err != nil {
			f.Cause = fmt.Sprintf("The node cannot pass the lease of its data on to a task: %v.", err)
			f.Remedy = "Check its engine. The task is cut off from its clients within a minute."
		} else if !end.IsZero() && time.Now().After(end) {
			f.Cause = "The lease of the node's data has expired, so its tasks with failover: auto are cut off from their clients."
			f.Remedy = "Mend the connection to the managers. The tasks then go on, unless their standby has taken over."
		}
	}
	if f.Cause == "" {
		k.cfg.Findings.Replace(f.Subject)
	} else {
		k.cfg.Findings.Replace(f.Subject, f)
	}
}

// Vouches reports whether this node has the standby of a lease of another node, and knows of no revocation.
func (k *Keeper) Vouches(homeID, leaseID string) bool {
	return slices.ContainsFunc(k.answer.Load().GetWitnessed(), func(l *skepv1.Lease) bool {
		return l.GetValid() && l.GetId() == leaseID && l.GetPeerId() == homeID
	})
}

// AwaitMoves blocks while data that this node holds under a lease is on its way to another node.
func (k *Keeper) AwaitMoves(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for answered := time.Now(); len(k.answer.Load().GetHeld()) > 0 && time.Since(answered) < electionTimeout; {
		err := k.Read(ctx)
		if err == nil {
			answered = time.Now()
		}
		if (err == nil && !k.answer.Load().GetMoving()) || backoff.Sleep(ctx, retryInterval) != nil {
			return
		}
	}
}
