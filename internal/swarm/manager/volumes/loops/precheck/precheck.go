// Package precheck finds the refusals of an operation before any task stops. It asks the nodes. All kinds of operations have
// the same checks, and the loops that prepare one use them too.
package precheck

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// timeout limits a check, which may measure volumes.
const timeout = 10 * time.Minute

// Checker checks operations. All fields but Settings are required.
type Checker struct {
	Store     *store.Store
	Engines   localvolume.Engines
	Scheduler Scheduler
	Services  Services
	Settings  localvolume.Settings
}

// Scheduler says whether services could run at the new homes of their data.
type Scheduler interface {
	CheckLoads(*store.View, *localvolume.Handover) error
	// Forecast says what would become of each stack without each machine.
	Forecast(*store.View, time.Time) []*forecast.Stack
}

// Services replaces the services of a restore.
type Services interface {
	// CheckRestore returns the error that RestoreServices would return now.
	CheckRestore(context.Context, *localvolume.Handover) error
	RestoreServices(*store.Tx, *localvolume.Handover) error
}

// Report is what a check has measured.
type Report struct {
	// Size is the disk space of the data that a plain move copies, and SourceFree is Usage.Free of its home.
	Size, SourceFree int64
	// Targets has the usage of each outermost volume on its target.
	Targets map[string]localvolume.Usage

	userMapping string // of the home of a plain move
}

// Check returns the reason why an operation would fail, as far as that can be known. It creates the volumes with driver
// options on the targets, and changes nothing else.
func (c Checker) Check(ctx context.Context, op *records.Operation) (Report, error) {
	if staged, ok := op.Source.(records.FromStaging); ok {
		if err := c.Services.CheckRestore(ctx, staged.Handover); err != nil {
			return Report{}, err
		}
	}
	return c.check(ctx, op, true)
}

// Preview is Check for the plan of an import or a restore. It changes nothing at all. It cannot check the services of a
// restore, whose networks and secrets may not exist yet.
func (c Checker) Preview(ctx context.Context, op *records.Operation) error {
	_, err := c.check(ctx, op, false)
	return err
}

func (c Checker) check(ctx context.Context, op *records.Operation, defines bool) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	report := Report{Targets: map[string]localvolume.Usage{}}
	if staged, ok := op.Source.(records.FromStaging); ok {
		if err := c.checkLoads(staged.Handover); err != nil {
			return report, err
		}
	}
	if err := c.checkHomes(ctx, op, &report); err != nil {
		return report, err
	}
	for _, r := range op.Outermost() {
		usage, err := c.checkTarget(ctx, op, r, report, defines)
		if err != nil {
			return report, &localvolume.TargetError{Err: err}
		}
		report.Targets[r.Name] = usage
	}
	if standby, ok := op.Source.(records.FromStandby); ok {
		if err := c.checkStandbyRoom(ctx, op, standby); err != nil {
			return report, &localvolume.TargetError{Err: err}
		}
	}
	return report, c.CheckTargetData(ctx, op, report)
}

// checkLoads returns an error if a node cannot take its load, or cannot run the services that need it. A move and a failover
// have had that check in the transaction that began them.
func (c Checker) checkLoads(h *localvolume.Handover) error {
	view := c.Store.View()
	for _, l := range h.Loads {
		if err := datagroup.CheckStaging(view.Nodes.Get(l.Node.ID)); err != nil {
			return err
		}
	}
	return c.Scheduler.CheckLoads(view, h)
}

// CheckContainers returns an error if something that the operation would not stop uses a volume on a node: a container that
// is no task, or a task that mounts only a part. skep could stop such a container, but could not start it again.
//
// For a path, the node reports such containers in Usage.Immovable.
func (c Checker) CheckContainers(op *records.Operation, n localvolume.Node, name string) error {
	view := c.Store.View()
	_, isStaged := op.Source.(records.FromStaging) // a handover has checked its tasks
	stopping := replacement.Awaited(view, op)
	isPart := func(mount localvolume.Mount) bool { return localvolume.IsInside(mount.Name, name) }
	for t := range view.Tasks.ByNode(n.ID) {
		stays := !isStaged && tasks.Active(t) && !slices.Contains(stopping, t)
		if stays && slices.ContainsFunc(localvolume.MountsOf(view.Services.Get(t.GetServiceId()), t), isPart) {
			return records.Conflict("task %s on %s mounts a part of %s, and would not follow it; stop it first", swarmv1.TaskName(t), n, name)
		}
	}
	known := c.Engines.Inventories()[n.ID].Volumes[name]
	containers := slices.Concat(known.Writers, known.Readers)
	if len(containers) == 0 {
		return nil
	}
	return records.Conflict("container %.100s on %s uses volume %s; stop it first", containers[0], n, name)
}
