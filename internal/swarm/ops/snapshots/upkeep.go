package snapshots

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// fullReadLimit is how long it may take to read all data of a repository.
const fullReadLimit = 7 * 24 * time.Hour

// upkeep is one check of the repository.
type upkeep struct {
	*job
	// reading begins as the recorded one, and the check advances it.
	reading snapshot.Reading
	// hasPassed and hasFoundDamage are both false if the check could not take place.
	hasPassed, hasFoundDamage bool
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
	if u.reading.Damage != "" {
		return nil
	}
	return u.catalog.Prune(ctx, u.settings.Keep, result.Time)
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
