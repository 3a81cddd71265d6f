package precheck

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkHomes returns the reason why the current data cannot be given up or copied. For a plain move, it measures the data.
func (c Checker) checkHomes(ctx context.Context, op *records.Operation, report *Report) error {
	if op.Kind == localvolume.PlainMove {
		return c.measure(ctx, op, report)
	}
	view := c.Store.View()
	for _, r := range op.Records {
		// A container must not keep a stack at a home that cannot serve it.
		isUrgent := r.Move.IsFailover() && r.Move.Cause != localvolume.UserRequest
		if isUrgent || tasks.NodeDown(view.Nodes.Get(r.Node.ID)) {
			continue
		}
		if err := c.CheckContainers(op, r.Node, r.Name); err != nil {
			return err
		}
	}
	return nil
}

// measure checks the volumes of a plain move at their home. A standby has most of the data, so its size does not matter.
func (c Checker) measure(ctx context.Context, op *records.Operation, report *Report) error {
	var limit int64
	home, isCopied := op.Source.(records.FromHome)
	if !isCopied {
		limit = 1
	} else if home.First.Move.Automatic {
		limit = max(c.Settings.MoveLimit, 1)
	}
	paths := map[string]string{}
	for _, r := range op.Records {
		usage, err := c.CheckSource(ctx, op, r, limit)
		if err != nil {
			return err
		}
		paths[r.Name] = usage.Path
		if outer := localvolume.Outermost(op.Names(), r.Name); outer != r.Name {
			if usage.Path != paths[outer] && !localvolume.IsInside(usage.Path, paths[outer]) {
				return localvolume.ElsewhereError(r.Name)
			}
			continue
		}
		if !isCopied {
			continue
		}
		report.Size += usage.Bytes
		report.SourceFree = usage.Free
		report.userMapping = usage.UserMapping
		if limit > 0 && report.Size > limit {
			return replacement.OverLimit(op.Records, limit)
		}
	}
	return nil
}

// CheckSource measures a volume of a plain move at its home, or returns the reason why it cannot leave. limit is that of
// Engines.Usage.
func (c Checker) CheckSource(ctx context.Context, op *records.Operation, r *localvolume.Record, limit int64) (localvolume.Usage, error) {
	if err := c.CheckContainers(op, r.Node, r.Name); err != nil {
		return localvolume.Usage{}, err
	}
	usage, usageErr := c.Engines.Usage(ctx, r.Node.ID, r.Name, limit)
	// The token is checked even after a failure, because data that has vanished is the better explanation.
	if err := c.CheckToken(ctx, r); err != nil {
		return usage, err
	}
	if usageErr != nil {
		return usage, usageErr
	}
	if usage.Immovable != "" {
		return usage, errors.New(usage.Immovable)
	}
	// With other options than its service asks for, the volume is not where the tasks have written.
	if d := c.definition(op, r.Node, r.Name); d != nil {
		return usage, c.Engines.Define(ctx, r.Node.ID, *d)
	}
	return usage, nil
}

// CheckToken returns an error unless the home has the recorded data.
func (c Checker) CheckToken(ctx context.Context, r *localvolume.Record) error {
	found, err := c.Engines.Inspect(ctx, r.Node.ID, r.Name)
	if err != nil {
		return err
	}
	if r.Matches(found) || found.Exists && IsRefilled(ctx, c.Engines, r, records.Users(c.Store.View())[r.Name]) {
		return nil
	}
	return fmt.Errorf("volume %s has vanished from %s", r.Name, r.Node)
}

// questionTimeout limits the question of IsRefilled.
const questionTimeout = 10 * time.Second

// IsRefilled reports whether a path with a new token counts as the current data. An empty directory does not, because it
// may be the mount point of a missing disk.
func IsRefilled(ctx context.Context, engines localvolume.Engines, r *localvolume.Record, users []*records.User) bool {
	if !records.IsFilledByMachine(users) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	isEmpty, err := engines.IsEmpty(ctx, r.Node.ID, r.Name)
	return err == nil && !isEmpty
}
