// Package imagegc watches the disk of a node's engine, and removes images that skep has pulled for tasks
// when the disk is too full.
//
// Only images with a record are ever removed. An image gets one if a pull of skep has brought it to the
// engine (pulls.go), and loses it when a user pulls, loads or tags it (events.go). Every error and every
// doubt keeps the image (remove.go).
package imagegc

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/registryauth"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// checkInterval is the time between measurements of the disk, and between passes that have failed.
	checkInterval = 10 * time.Second
	// idleInterval is the time after a pass that found nothing more to remove. A pull ends it early.
	idleInterval = time.Minute
)

// Config configures a Collector.
type Config struct {
	// Engine is the address of the engine, which must be on this machine.
	Engine string
	Dial   engine.DialFunc
	// File stores the records of images.
	File string
	// Threshold is the percentage of the disk above which images are removed, up to MaxThreshold. With 0,
	// none are, but records are kept.
	Threshold int
	// IsUnused asks the managers whether no service names the image with these references.
	IsUnused func(ctx context.Context, references []string) (bool, error)
	// Login has this node's logins. It may be nil.
	Login  registryauth.Helpers
	Logger *slog.Logger // nil discards
}

// Collector records the images that skep pulls, measures the disk, and removes images.
type Collector struct {
	cfg     Config
	log     *slog.Logger
	engine  engineAPI
	usedOf  func(dir string) (percent float64, err error)
	changed wake.Signal // records were added or dropped
	check   wake.Signal // the disk may have filled

	mu        sync.Mutex // guards the fields below
	state     state
	dirty     bool // state differs from the file
	pulls     []*pull
	preparing map[*swarmv1.ContainerSpec]int // number of tasks that are being prepared
	removal   chan struct{}                  // closed at the end of the removal in progress; nil without one
	following bool                           // the engine's events are being received
	dirs      engineDirs                     // zero before the engine has answered
	status    Status
}

// New returns a Collector with the records of its file. It does not connect to the engine.
func New(cfg Config) (*Collector, error) {
	client, err := newEngineClient(cfg.Engine, cfg.Dial)
	if err != nil {
		return nil, err
	}
	return newCollector(cfg, client, usedPercent), nil
}

func newCollector(cfg Config, api engineAPI, usedOf func(string) (float64, error)) *Collector {
	c := &Collector{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), engine: api, usedOf: usedOf,
		changed: wake.New(), check: wake.New(), preparing: map[*swarmv1.ContainerSpec]int{},
	}
	var err error
	if c.state, err = readState(cfg.File); err != nil {
		c.log.Warn("cannot read which images skep has pulled; those images will not be removed",
			"file", cfg.File, "err", err)
	}
	return c
}

// Run works until ctx is done, then saves the records.
func (c *Collector) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { panics.Loop(ctx, "follow the use of images", c.followEvents) })
	parts.Go(func() { panics.Loop(ctx, "save the use of images", c.saveChanges) })
	parts.Go(func() {
		for backoff.Sleep(ctx, checkInterval) == nil {
			panics.Run(ctx, "measure the engine's disk", "", func(context.Context) { c.measure() })
		}
	})
	if c.cfg.Threshold > 0 {
		parts.Go(func() { panics.Loop(ctx, "remove unused images", c.collectRepeatedly) })
	}
	parts.Wait()
	c.save()
}

func (c *Collector) collectRepeatedly(ctx context.Context) {
	var logged string
	for pause := checkInterval; ; {
		select {
		case <-time.After(pause):
		case <-c.check:
		case <-ctx.Done():
			return
		}
		kept, err := c.collect(ctx)
		pause = checkInterval
		var problem string
		switch {
		case err != nil:
			problem = err.Error()
		case kept != nil:
			problem, pause = kept.String(), idleInterval
		}
		if problem != "" && problem != logged && ctx.Err() == nil {
			c.log.Warn("the disk is above --image-gc-threshold, but no image can be removed now", "reason", problem)
		}
		logged = problem
	}
}
