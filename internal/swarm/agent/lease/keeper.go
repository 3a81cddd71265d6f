// Package lease is a node's part in automatic failovers. As a home, the node renews its leases, and passes their ends on
// to the fences of its tasks. As the node of a standby, it vouches for the home while the managers have no majority.
//
// The package never stops a task, and a fence closes without it. docs/design/failover.md has the rules.
package lease

import (
	"cmp"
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
	"github.com/skep/skep/internal/lib/lastseen"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// A lease is renewed renewalsPerLease times in its length, and at least once in maxRenewInterval.
	renewalsPerLease = 10
	maxRenewInterval = 5 * time.Second
	// retryInterval is the pause after a failed renewal.
	retryInterval = time.Second
	// maxAskTimeout limits a request to the managers. With a short lease, the limit is a quarter of its length.
	maxAskTimeout = 4 * time.Second
	// fenceTimeout limits the update of all fences.
	fenceTimeout = 15 * time.Second
	// moveTimeout is how long a shutdown waits for a move.
	moveTimeout = 5 * time.Minute
	// electionTimeout is how long a shutdown waits while no manager answers.
	electionTimeout = 15 * time.Second
)

// ErrOldManagers means that no manager has answered, and that one is too old to know of leases.
var ErrOldManagers = errors.New("the managers do not support leases")

// Config configures a Keeper. Probe, DescriptionChanged and Findings may be nil.
type Config struct {
	// Ask returns a manager's answer, from a state that is not older than the call.
	Ask func(context.Context) (*skepv1.LeasesResponse, error)
	// AskWitness reports whether another node vouches for a lease; see [Keeper.Vouches].
	AskWitness func(ctx context.Context, nodeID, leaseID string) bool
	Fences     Fences
	// File keeps the last answer through a restart of skep. It must not survive a reboot.
	File string
	// VouchFile keeps for how long this node has vouched. It must survive a reboot.
	VouchFile string
	// Probe writes to the disk of a volume. It may block for as long as the disk does. The errors that matter are
	// ErrBrokenDisk and ErrFullDisk.
	Probe func(ctx context.Context, volume string) error
	// DescriptionChanged is called when the result of [Keeper.Plugins] has changed. It must not block.
	DescriptionChanged func()
	Findings           *finding.Set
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
	isIdle  atomic.Bool
	vouched *vouchLog
	disks   disks
	// asked has the time at which each home has last asked this process to vouch, by its ID. An earlier process may have
	// vouched until the time began.
	asked lastseen.Table
	began time.Time
	// shortened is notified when the result of shortest has fallen.
	shortened wake.Signal
	// isRestarting is set by PrepareRestart.
	isRestarting atomic.Bool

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
	k := &Keeper{cfg: cfg, turn: semaphore.NewWeighted(1), saved: new(skepv1.LeasesResponse), vouched: openVouchLog(cfg.VouchFile)}
	k.began = time.Now()
	k.shortened = wake.New()
	data, err := os.ReadFile(cfg.File)
	k.mayHaveFences = err == nil
	_ = proto.Unmarshal(data, k.saved) // it is written in one step
	k.answer.Store(k.saved)
	return k
}

// Run renews the leases until ctx is done.
func (k *Keeper) Run(ctx context.Context) {
	var probed time.Time
	for {
		if time.Since(probed) >= probeInterval {
			probed = time.Now()
			k.probeDisks(ctx)
		}
		var err error
		if !k.isIdle.Load() {
			err = k.Read(ctx)
		}
		if k.pause(ctx, err) != nil {
			return
		}
	}
}

// pause blocks until the next renewal is due. failure is that of the last one. The leader may call Read meanwhile, and so give
// this node a shorter lease. The pause then begins again.
func (k *Keeper) pause(ctx context.Context, failure error) error {
	for {
		pause := min(k.shortest()/renewalsPerLease, maxRenewInterval)
		isAtRisk := func(l *skepv1.Lease) bool { return failure != nil || !l.GetValid() }
		if slices.ContainsFunc(k.answer.Load().GetHeld(), isAtRisk) {
			pause = retryInterval
		}
		select {
		case <-time.After(pause):
			return nil
		case <-k.shortened:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// shortest returns the length of the shortest lease that this node holds, but no more than localvolume.LeaseTime.
func (k *Keeper) shortest() time.Duration {
	shortest := localvolume.LeaseTime
	for _, l := range k.answer.Load().GetHeld() {
		shortest = min(shortest, lengthOf(l))
	}
	return shortest
}

func lengthOf(l *skepv1.Lease) time.Duration {
	return cmp.Or(time.Duration(l.GetLengthNanoseconds()), localvolume.LeaseTime)
}

// Read asks the managers, renews the leases and sets the fences. If it returns nil, the node will never again act on a
// state from before the call.
func (k *Keeper) Read(ctx context.Context) error {
	if err := k.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.turn.Release(1)
	asked := time.Now()
	shortest := k.shortest()
	formerEnds := k.taskEnds()
	asking, cancel := context.WithTimeout(ctx, min(shortest/4, maxAskTimeout))
	defer cancel()
	answer, err := k.cfg.Ask(asking)
	if err != nil {
		answer = k.answer.Load()
	}
	hasLeases := len(answer.GetHeld())+len(answer.GetWitnessed()) > 0
	k.isIdle.Store(k.isIdle.Load() && !hasLeases)
	k.answer.Store(answer)
	if k.shortest() < shortest {
		k.shortened.Notify()
	}
	k.renew(ctx, asked, err == nil)
	if err == nil {
		k.vouched.noteAnswer(answer.GetWitnessed())
	}
	k.vouched.save()
	saveErr := k.save()
	// Set the fences even if the answer could not be saved. Otherwise they would close on tasks with a valid lease.
	fenceErr := k.setFences(ctx, k.endsOfLeavers(formerEnds, asked))
	localErr := errors.Join(saveErr, fenceErr)
	k.report(localErr)
	if err == nil || errors.Is(err, ErrOldManagers) {
		k.isIdle.Store(!hasLeases && localErr == nil)
	}
	return errors.Join(err, localErr)
}

// renew extends the valid leases, from the time at which the managers were asked. Unless they have answered, it asks the witnesses.
func (k *Keeper) renew(ctx context.Context, asked time.Time, isAnswered bool) {
	if !isAnswered {
		asked = time.Now()
	}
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
			ends[l.GetId()] = asked.Add(lengthOf(l))
		}
	}
	k.ends = ends
}

// endsOfLeavers returns the ends for the tasks that were under a lease, and that the latest answer does not list at all.
// formerEnds is the result of taskEnds before that answer.
//
// No later answer changes their fences, so these would outlast a lease that gets shorter. They close within the shortest
// possible lease instead.
func (k *Keeper) endsOfLeavers(formerEnds map[string]time.Time, asked time.Time) map[string]time.Time {
	listed := k.taskEnds()
	latest := asked.Add(skeplabel.MinFailoverWait)
	ends := map[string]time.Time{}
	for id, end := range formerEnds {
		if _, isListed := listed[id]; isListed || slices.Contains(k.answer.Load().GetFreeTaskIds(), id) {
			continue
		}
		ends[id] = end
		if end.After(latest) {
			ends[id] = latest
		}
	}
	return ends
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

// setFences brings the fences up to date. leavers is the result of endsOfLeavers.
func (k *Keeper) setFences(ctx context.Context, leavers map[string]time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	var work errgroup.Group
	for id, end := range k.taskEnds() {
		if !end.IsZero() { // or else the fence still has the end that an earlier process has set
			work.Go(func() error { return k.cfg.Fences.Fence(ctx, id, end) })
		}
	}
	for id, end := range leavers {
		work.Go(func() error { return k.cfg.Fences.Fence(ctx, id, end) })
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
			f.Remedy = "Check its engine. The task is cut off from its clients when the lease ends."
		} else if !end.IsZero() && time.Now().After(end) {
			f.Cause = "The lease of the node's data has expired, so its tasks with an automatic failover are cut off from their clients."
			f.Remedy = "Mend the connection to the managers. The tasks then go on, unless their standby has taken over."
		}
	}
	if f.Cause == "" {
		k.cfg.Findings.Replace(f.Subject)
	} else {
		k.cfg.Findings.Replace(f.Subject, f)
	}
}

// Vouches reports whether this node has the standby of a lease of another node, and knows of no revocation. That node then
// renews its lease.
func (k *Keeper) Vouches(homeID, leaseID string) bool {
	k.asked.Note(homeID, time.Now()) // before the look at the answer, so that Report misses no renewal
	for _, l := range k.answer.Load().GetWitnessed() {
		if l.GetValid() && l.GetId() == leaseID && l.GetPeerId() == homeID {
			k.vouched.add(l.GetCopyId(), lengthOf(l))
			return true
		}
	}
	return false
}

// Report calls Read, and returns what the leader must know of this node's leases.
func (k *Keeper) Report(ctx context.Context) (localvolume.LeaseReport, error) {
	report := localvolume.LeaseReport{Vouched: map[string]time.Duration{}, Silence: map[string]time.Duration{}}
	if err := k.Read(ctx); err != nil {
		return report, err
	}
	for _, l := range k.answer.Load().GetWitnessed() {
		report.Vouched[l.GetId()] = k.vouched.of(l.GetCopyId())
		report.Silence[l.GetId()] = time.Since(k.asked.Last(l.GetPeerId(), k.began))
	}
	return report, nil
}

// WrittenVolumes returns the data that this node holds under a lease, and that services write to. If no manager answers, the
// last answer counts.
func (k *Keeper) WrittenVolumes(ctx context.Context) []string {
	_ = k.Read(ctx) // only its effect matters
	var names []string
	for _, l := range k.answer.Load().GetHeld() {
		names = append(names, l.GetWrittenVolumes()...)
	}
	return names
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
