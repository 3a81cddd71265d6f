package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/finding"
)

const (
	// probeInterval is the least time between two probes of a disk.
	probeInterval = 5 * time.Second
	// brokenAfter is how long all probes of a disk must have failed until it counts as broken.
	brokenAfter = 9 * time.Second
	// slowAfter is how long a probe may take until its disk counts as slow.
	slowAfter = 30 * time.Second
)

// The errors of Config.Probe.
var (
	// ErrBrokenDisk is for I/O errors, and for a disk that is read-only.
	ErrBrokenDisk = errors.New("the disk is broken")
	ErrFullDisk   = errors.New("the disk is full")
)

// disks has the state of the disks below the data that this node holds under leases.
type disks struct {
	mu       sync.Mutex // guards the fields below, and the probes
	byVolume map[string]*probe
	broken   []string // IDs of leases
}

// probe is the state of the disk of one volume.
type probe struct {
	// began is zero unless a probe is in progress.
	began time.Time
	// err is the result of the last probe. failingSince is zero unless that is ErrBrokenDisk.
	err          error
	failingSince time.Time
	isBroken     bool
}

// Broken returns the IDs of the leases whose data this node cannot write to. Their standbys should take over.
func (k *Keeper) Broken() []string {
	k.disks.mu.Lock()
	defer k.disks.mu.Unlock()
	return k.disks.broken
}

// probeDisks begins a probe for each volume that has none in progress.
//
// Nothing can interrupt a write to a disk that hangs, so Run does not wait for these goroutines. There is at most one for
// each volume, and it ends when the kernel answers.
func (k *Keeper) probeDisks(ctx context.Context) {
	if k.cfg.Probe == nil {
		return
	}
	k.disks.mu.Lock()
	defer k.disks.mu.Unlock()
	next := map[string]*probe{}
	for _, l := range k.answer.Load().GetHeld() {
		for _, name := range l.GetWrittenVolumes() {
			next[name] = cmp.Or(k.disks.byVolume[name], new(probe))
		}
	}
	for name, p := range next {
		if p.began.IsZero() {
			p.began = time.Now()
			go k.runProbe(ctx, name, p)
		}
	}
	k.disks.byVolume = next
	k.reportDisks()
}

func (k *Keeper) runProbe(ctx context.Context, volume string, p *probe) {
	work := panics.Work{Name: "probe a disk", Object: volume}
	err := panics.Contain(ctx, work, func(ctx context.Context) error { return k.cfg.Probe(ctx, volume) })
	k.disks.mu.Lock()
	defer k.disks.mu.Unlock()
	if errors.Is(err, ErrBrokenDisk) {
		p.failingSince = cmp.Or(p.failingSince, p.began)
	} else {
		p.failingSince = time.Time{}
	}
	p.isBroken = !p.failingSince.IsZero() && time.Since(p.failingSince) >= brokenAfter
	p.err = err
	p.began = time.Time{}
	k.reportDisks()
}

// reportDisks updates the broken leases and the findings. k.disks.mu must be held.
func (k *Keeper) reportDisks() {
	var broken []string
	var findings []finding.Finding
	for _, l := range k.answer.Load().GetHeld() {
		for _, name := range l.GetWrittenVolumes() {
			p := cmp.Or(k.disks.byVolume[name], new(probe))
			if p.isBroken {
				broken = lists.AppendNew(broken, l.GetId())
			}
			if f := p.finding(name); f.Cause != "" {
				findings = append(findings, f)
			}
		}
	}
	k.cfg.Findings.Replace("disks of leases", findings...)
	if slices.Equal(broken, k.disks.broken) {
		return
	}
	k.disks.broken = broken
	if k.cfg.DescriptionChanged != nil {
		k.cfg.DescriptionChanged()
	}
}

// finding returns a finding without a cause if the disk is well.
func (p *probe) finding(volume string) finding.Finding {
	f := finding.Finding{Check: finding.Volume, Subject: "disk of " + volume}
	switch {
	case p.isBroken:
		f.Cause = fmt.Sprintf("The node cannot write to %s: %v.", volume, p.err)
		f.Remedy = "Its standby takes over by itself if it can. Otherwise run skep volume failover " + volume + ". Then check the disk."
	case errors.Is(p.err, ErrFullDisk):
		f.Cause = "The disk of " + volume + " is full."
		f.Remedy = "Free some space, or run skep volume move " + volume + " NODE. A full disk causes no failover."
	case !p.began.IsZero() && time.Since(p.began) > slowAfter:
		f.Cause = fmt.Sprintf("A write to the disk of %s has been waiting for more than %s.", volume, words.Duration(slowAfter))
		f.Remedy = "Check the disk and its load. A slow disk causes no failover; to leave it, run skep volume failover " + volume + "."
	}
	return f
}
