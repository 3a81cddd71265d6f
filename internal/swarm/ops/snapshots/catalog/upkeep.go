package catalog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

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

// Prune removes the swarm's snapshots that have expired. keep is Settings.Keep.
//
// restic applies the retention to the manifests of each stack. It counts back from the newest one and not from today,
// so a stack that is no longer saved loses nothing.
func (c *Catalog) Prune(ctx context.Context, keep string, now time.Time) error {
	flags, err := snapshot.KeepFlags(keep)
	if err != nil || flags == nil {
		return err
	}
	forget := []string{"forget", "--host=" + hostPrefix + c.Swarm, "--tag=" + manifestTag, "--tag=" + swarmTag, "--group-by=paths"}
	if err := c.Run(ctx, append(forget, flags...)...); err != nil {
		return err
	}
	unneeded, err := c.unneededParts(ctx, now)
	if err == nil && len(unneeded) > 0 {
		err = c.Run(ctx, append([]string{"forget"}, unneeded...)...)
	}
	if err != nil {
		return err
	}
	return c.Run(ctx, "prune", "--cleanup-cache")
}

// unneededParts returns restic's IDs of the swarm's parts that no manifest needs, or will need.
func (c *Catalog) unneededParts(ctx context.Context, now time.Time) (ids []string, _ error) {
	// restic leaves out a snapshot that it fails to read. The parts of such a manifest would look unneeded.
	existing, err := c.Ask(ctx, "list", "snapshots", "--quiet", "--no-lock")
	if err != nil {
		return nil, err
	}
	if err := c.Load(ctx); err != nil {
		return nil, err
	}
	unneeded := maps.Clone(c.parts)
	for _, s := range c.stored {
		existing = bytes.Replace(existing, []byte(s.ID), nil, 1)
		for _, file := range tagsOf(s)["needs"] {
			delete(unneeded, file)
		}
	}
	if unread := bytes.Fields(existing); len(unread) > 0 {
		return nil, fmt.Errorf("restic cannot read its snapshot %.8s", unread[0])
	}
	for _, s := range unneeded {
		if s.Hostname == hostPrefix+c.Swarm && now.Sub(s.Time) > SaveLimit {
			ids = append(ids, s.ID)
		}
	}
	return ids, nil
}
