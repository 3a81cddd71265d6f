package snapshots

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// upkeep is one check of the repository.
type upkeep struct {
	*job
	// reading begins as the recorded one, and the check advances it.
	reading snapshot.Reading
	// hasPassed and hasFoundDamage are both false if the check could not take place.
	hasPassed, hasFoundDamage bool
}

func upkeepStep() step {
	u := new(upkeep)
	return u.step("cannot check and prune the repository", u.readSampleAndPrune, u.storeAttempt)
}

func (j *job) check(ctx context.Context, _ snapshot.CheckRequest) error {
	u := new(upkeep)
	return j.write(ctx, []step{u.step("cannot read all data", u.readAll, u.storeFullRead)})
}

func (u *upkeep) step(failure string, do func(context.Context, *snapshot.Status) error, store func(*snapshot.Record, snapshot.Status)) step {
	return step{
		failure: failure, turn: upkeepTurn, store: store,
		do: func(ctx context.Context, j *job, result *snapshot.Status) error {
			u.job = j
			u.reading = j.recorded.Reading
			return do(ctx, result)
		},
		edit: func(r *snapshot.Record, change func(snapshot.Status) snapshot.Status) { r.Upkeep = change(r.Upkeep) },
	}
}

// read runs a check, and keeps its result.
func (u *upkeep) read(ctx context.Context, check func(context.Context, snapshot.Reading) (snapshot.Reading, error)) error {
	var err error
	u.reading, err = check(ctx, u.reading)
	u.hasPassed = err == nil
	_, u.hasFoundDamage = errors.AsType[restic.DamageError](err)
	return err
}

// readSampleAndPrune does the daily work. It removes nothing from a damaged repository, in which an expired snapshot may be
// the last good one.
func (u *upkeep) readSampleAndPrune(ctx context.Context, result *snapshot.Status) error {
	if err := u.read(ctx, u.catalog.ReadSample); err != nil {
		return err
	}
	if u.reading.Damage != "" || u.settings.Keep == snapshot.KeepAll {
		return nil
	}
	view, err := u.view(ctx)
	if err != nil {
		return err
	}
	stacks := snapshot.Stacks(view.Services.Unordered())
	isGone := func(stack string) bool { return stacks[stack].IsZero() }
	plan, err := u.catalog.PlanPrune(ctx, catalog.Retention{Keep: u.settings.Keep, Swarm: u.catalog.Swarm, IsGone: isGone}, result.Time)
	if err != nil {
		return err
	}
	if len(plan.Unfinished) > 0 {
		u.say("No room is freed until the upload of %s is finished.", words.List(plan.Unfinished))
	}
	return u.catalog.Prune(ctx, plan)
}

func (u *upkeep) storeAttempt(r *snapshot.Record, result snapshot.Status) {
	r.Upkeep = after(r.Upkeep, result)
	u.storeFindings(r)
}

func (u *upkeep) readAll(ctx context.Context, _ *snapshot.Status) error {
	u.say("Reading all data in %s. No snapshot can be saved meanwhile.", u.settings.Repository)
	if err := u.read(ctx, u.catalog.ReadAll); err != nil {
		if u.hasFoundDamage {
			return fmt.Errorf("the repository is damaged: %w. %s", err, snapshot.DamageRemedy)
		}
		return err
	}
	u.say("The repository has no damage.")
	return nil
}

// storeFullRead leaves the error of a failed prune, about which a full read says nothing.
func (u *upkeep) storeFullRead(r *snapshot.Record, _ snapshot.Status) {
	if r.Reading.Damage != "" || u.hasFoundDamage {
		r.Upkeep.Error = u.reading.Damage
		r.Upkeep.Tried = time.Now().UTC()
	}
	u.storeFindings(r)
}

// storeFindings stores the reading. It also takes back the last snapshot of a stack if the repository no longer has it, as
// after a repair. The schedule then saves that stack again.
func (u *upkeep) storeFindings(r *snapshot.Record) {
	r.Upkeep.Working = time.Time{}
	if u.job == nil { // the repository could not be opened
		return
	}
	// If another manager has recorded a check meanwhile, only damage is news.
	if r.Reading == u.recorded.Reading || u.hasFoundDamage {
		r.Reading = u.reading
	}
	if !u.hasPassed { // the list of snapshots may be incomplete
		return
	}
	for stack, last := range u.recorded.Stacks {
		isLost := last.ID != "" && u.catalog.ByID(last.ID) == nil
		if isLost && r.Stacks[stack].ID == last.ID {
			r.Stacks[stack] = snapshot.Status{Tried: last.Tried, Error: "its last snapshot " + last.ID + " is no longer in the repository"}
		}
	}
}
