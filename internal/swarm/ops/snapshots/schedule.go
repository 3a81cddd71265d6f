package snapshots

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// scheduleInterval is the time between two looks at the schedule.
const scheduleInterval = 5 * time.Second

// work is what a job writes to the repository.
type work struct {
	stacks        []string
	swarm, upkeep bool
	// fullRead checks all data of the repository.
	fullRead bool
}

// Run does the work that is due while this manager leads, until ctx is done.
//
// The end of a term cancels the work: restic removes its lock, and the nodes thaw their containers. Canceled work is not
// recorded as an attempt. So it raises no fault, and stays due for the next leader.
func (c *Controller) Run(ctx context.Context) {
	// The pause grows only while results cannot be stored, as on a full disk.
	pause := backoff.Backoff{Min: scheduleInterval, Max: snapshot.RetryPause}
	var knownTerm context.Context
	for pause.Wait(ctx) == nil {
		term, leads := c.Node.Term()
		// A new leader waits for one interval, in which the former leader's restic removes its lock.
		if leads && term == knownTerm {
			err := c.writeDue(ctx, term)
			if errors.Is(err, errNotRecorded) {
				continue
			}
		}
		knownTerm = term
		pause.Reset()
	}
}

// writeDue does the work that is due, until ctx or term is done. It logs the error that it returns.
func (c *Controller) writeDue(ctx, term context.Context) error {
	due := c.due()
	if len(due.stacks) == 0 && !due.swarm && !due.upkeep {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopWatching := context.AfterFunc(term, cancel)
	defer stopWatching()

	j := &job{Controller: c, isScheduled: true, emit: c.log}
	err := j.write(ctx, due)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		c.Logger.Info("the scheduled work on snapshots was canceled; the next leader repeats it")
		return nil
	}
	c.Logger.Warn("the schedule of snapshots was not met", "err", err)
	return err
}

func (c *Controller) log(e snapshot.Event) {
	if e.Bytes == 0 {
		c.Logger.Info(e.Text)
	}
}

func (c *Controller) due() (w work) {
	replica := c.Node.Store()
	if replica == nil {
		return w
	}
	o := stackdata.SnapshotOverview(replica.View())
	now := time.Now()
	isDue := func(status snapshot.Status) bool { return !status.Due.IsZero() && !status.Due.After(now) }
	maps.DeleteFunc(o.Stacks, func(_ string, status snapshot.Status) bool { return !isDue(status) })
	return work{stacks: slices.Sorted(maps.Keys(o.Stacks)), swarm: isDue(o.Swarm), upkeep: isDue(o.Upkeep)}
}

func (j *job) create(ctx context.Context, r snapshot.CreateRequest) error {
	view, err := j.view(ctx)
	if err != nil {
		return err
	}
	if err := checkStacks(ctx, r.Stacks...); err != nil {
		return err
	}
	w := work{stacks: slices.Compact(slices.Sorted(slices.Values(r.Stacks)))}
	if len(w.stacks) == 0 {
		w.stacks = slices.Sorted(maps.Keys(stackdata.SnapshotOverview(view).Stacks))
		w.swarm = access.UserOf(ctx).IsAdmin()
		w.stacks = slices.DeleteFunc(w.stacks, func(stack string) bool { return checkStacks(ctx, stack) != nil })
	}
	dockerapi.Identify(ctx, "", strings.Join(w.stacks, ","))
	return j.write(access.WithUser(ctx, nil), w)
}

func (j *job) check(ctx context.Context, _ snapshot.CheckRequest) error {
	return j.write(ctx, work{fullRead: true})
}

// write does each part of some work, whether or not the others fail, and records the results.
func (j *job) write(ctx context.Context, w work) error {
	if !j.writing.TryAcquire(1) {
		j.say("Waiting for other work on the repository.")
		if err := j.writing.Acquire(ctx, 1); err != nil {
			return err
		}
	}
	defer j.writing.Release(1)
	openErr := j.open(ctx, nil)
	if openErr == nil {
		_, openErr = j.catalog.Ask(ctx, "unlock") // this removes only the locks of programs that have ended
	}
	if openErr != nil && (!j.isScheduled || j.settings == nil) {
		return openErr
	}
	var failures []error
	for _, s := range j.steps(w) {
		result := snapshot.Status{Time: time.Now().UTC()}
		err := openErr
		if err == nil {
			limit := cmp.Or(s.limit, catalog.SaveLimit)
			limited, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("it has not ended within %s", limit))
			err = s.do(limited, &result)
			cancel()
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("cannot %s: %w", s.title, err))
			result.Error = err.Error()
		}
		// The user of a command sees its failure. Damage is recorded all the same, because it lasts.
		_, isDamage := errors.AsType[restic.DamageError](err)
		if ctx.Err() == nil && (err == nil || j.isScheduled || isDamage) {
			failures = append(failures, j.record(ctx, s, result))
		}
	}
	return errors.Join(failures...)
}

// step is a part of some work that has a status of its own.
type step struct {
	title string
	do    func(ctx context.Context, result *snapshot.Status) error
	store func(r *snapshot.Record, result snapshot.Status)
	// limit is the time that do may take. Zero means catalog.SaveLimit.
	limit time.Duration
}

func (j *job) steps(w work) (all []step) {
	for _, stack := range w.stacks {
		all = append(all, step{
			title: "save the stack " + stack,
			do:    func(ctx context.Context, result *snapshot.Status) error { return j.saveStack(ctx, stack, result) },
			store: func(r *snapshot.Record, result snapshot.Status) { r.Stacks[stack] = after(r.Stacks[stack], result) },
		})
	}
	if w.swarm {
		all = append(all, step{
			title: "save the swarm's state",
			do:    func(ctx context.Context, _ *snapshot.Status) error { return j.saveSwarm(ctx) },
			store: func(r *snapshot.Record, result snapshot.Status) { r.Swarm = after(r.Swarm, result) },
		})
	}
	if w.upkeep {
		u := &upkeep{job: j, reading: j.recorded.Reading}
		all = append(all, step{title: "check and prune the repository", do: u.readSampleAndPrune, store: u.storeAttempt})
	}
	if w.fullRead {
		u := &upkeep{job: j, reading: j.recorded.Reading}
		all = append(all, step{title: "read all data", do: u.readAll, store: u.storeFullRead, limit: fullReadLimit})
	}
	return all
}

// after returns a status after an attempt. It keeps the newest success.
func after(old, result snapshot.Status) snapshot.Status {
	now := time.Now().UTC()
	next := result
	if result.Error != "" || old.Time.After(result.Time) && old.Time.Before(now) {
		next = old
		next.Error = result.Error
	}
	next.Tried = now
	if result.Error == "" {
		next.FailingSince = time.Time{}
	} else if old.Error == "" {
		next.FailingSince = now
	}
	return next
}

var errNotRecorded = errors.New("the swarm has not recorded the result")

func (j *job) record(ctx context.Context, s step, result snapshot.Status) error {
	err := j.change(ctx, func(ctx context.Context, v *store.View, control swarmv1.ControlClient) error {
		if now := snapshot.SettingsOf(v.Secrets.ByName(snapshot.SettingsName)); now == nil || now.RepositoryID != j.settings.RepositoryID {
			return errors.New("it no longer uses that repository")
		}
		stored := v.Resources.ByName(snapshot.RecordName)
		stacks := stackdata.SnapshotOverview(v).Stacks
		r := j.settings.RecordOf(stored)
		s.store(&r, result)
		maps.DeleteFunc(r.Stacks, func(name string, _ snapshot.Status) bool { return stacks[name].Due.IsZero() })
		value, _ := json.Marshal(r) // it cannot fail
		return resource.Replace(ctx, control, snapshot.RecordKind, snapshot.RecordName, stored, value)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errNotRecorded, err)
	}
	return nil
}
