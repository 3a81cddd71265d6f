package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"math"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// ReadSample checks the structure of the repository and the next sample of its data, and returns the reading after that.
// If it finds damage, the error is a [restic.DamageError].
func (c *Catalog) ReadSample(ctx context.Context, r snapshot.Reading) (snapshot.Reading, error) {
	if r.MayDivide() {
		r = snapshot.Divided(c.size(ctx))
	}
	if err := c.Check(ctx, r.Next+1, r.Samples); err != nil {
		return afterFailure(r, err), err
	}
	return r.Passed(), nil
}

// ReadAll is like ReadSample, but reads all data at once.
func (c *Catalog) ReadAll(ctx context.Context, r snapshot.Reading) (snapshot.Reading, error) {
	if r.Samples == 0 {
		r = snapshot.Divided(c.size(ctx))
	}
	if err := c.Check(ctx, 1, 1); err != nil {
		return afterFailure(r, err), err
	}
	return snapshot.Reading{}, nil
}

// afterFailure returns the reading after a check has failed. Without damage, the check has only not taken place.
func afterFailure(r snapshot.Reading, err error) snapshot.Reading {
	if _, isDamage := errors.AsType[restic.DamageError](err); isDamage {
		return r.Damaged(err.Error())
	}
	return r
}

// size returns the bytes of data in the repository. If restic cannot tell, the repository counts as large, and the check
// that follows reports the cause.
func (c *Catalog) size(ctx context.Context) int64 {
	out, err := c.Ask(ctx, "stats", "--mode=raw-data", "--json", "--no-lock")
	if err != nil {
		return math.MaxInt64
	}
	var stats struct {
		TotalSize int64 `json:"total_size"`
	}
	if err := json.Unmarshal(out, &stats); err != nil {
		return math.MaxInt64
	}
	return stats.TotalSize
}
