package daemon

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/agent/imagegc"
	"github.com/skep/skep/internal/swarm/node"
)

// openImageGC returns the collector of the engine's images, or nil if the engine may be on another machine.
func openImageGC(cfg DaemonConfig, here *node.Node, dial engine.DialFunc) (*imagegc.Collector, error) {
	if !strings.HasPrefix(cfg.Engine, "unix://") {
		return nil, nil
	}
	return imagegc.New(imagegc.Config{
		Engine: cfg.Engine, Dial: dial, File: filepath.Join(cfg.Node.Dir, "images.json"),
		Threshold: cfg.ImageGCThreshold, IsUnused: here.ImageIsUnused, Login: cfg.Login, Logger: cfg.Logger,
	})
}

// withImageGC adds the collector to the components of a node, so that it sees the tasks.
func (d *nodeDaemon) withImageGC(components node.Components) node.Components {
	if d.images == nil {
		return components
	}
	components.Executor = imageTracker{d.executor, d.images}
	return components
}

func (d *nodeDaemon) diskStatus() imagegc.Status {
	if d.images == nil {
		return imagegc.Status{}
	}
	return d.images.Status()
}

func (d *nodeDaemon) diskMetrics() metrics.Disk {
	s := d.diskStatus()
	return metrics.Disk{Measured: s.Dir != "", UsedRatio: s.UsedPercent / 100, ImagesRemoved: s.Removed}
}

// warnings returns the warnings of docker info about this machine.
func (d *nodeDaemon) warnings() []string {
	all := append(d.diskStatus().Warnings(), d.pathWarnings()...)
	if d.dataPlane != nil {
		all = append(all, d.dataPlane.Warnings()...)
	}
	for _, f := range slices.Concat(d.cfg.Node.Findings.List(), d.socketFindings(), d.doctor.PlainEngines()) {
		all = append(all, f.Cause+" "+f.Remedy)
	}
	return all
}

// imageTracker is an executor that reports the images of its tasks to the collector.
type imageTracker struct {
	*docker.Executor
	images *imagegc.Collector
}

func (e imageTracker) Prepare(ctx context.Context, t *swarmv1.Task, files []executor.File) error {
	release, err := e.images.Hold(ctx, t.GetSpec().GetContainer())
	if err != nil {
		return err
	}
	defer release()
	return e.Executor.Prepare(ctx, t, files)
}

// Wait is also called for the tasks that are running when skep starts, so the collector gets their logins again.
func (e imageTracker) Wait(ctx context.Context, t *swarmv1.Task) error {
	e.images.Touch(t.GetSpec().GetContainer())
	defer e.images.Touch(t.GetSpec().GetContainer())
	return e.Executor.Wait(ctx, t)
}
