package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
)

const (
	watchInterval = 10 * time.Second
	// maxStrikes is the number of surveys in a row that must find a fault. A restart of a peer takes less time.
	maxStrikes = 2
)

// watchedPath is the last result for a path, and the number of surveys in a row that have found it faulty.
type watchedPath struct {
	pathprobe.Path
	strikes int
}

// WatchedPath is the last result for a path of this node.
type WatchedPath struct {
	pathprobe.Path
	Faulty bool // for longer than a moment
}

// Run probes the node's paths and examines its engine at intervals until ctx is done.
func (d *Doctor) Run(ctx context.Context) {
	d.watchEngine(ctx) // so that a join in the first interval is not taken for a takeover
	for backoff.Sleep(ctx, watchInterval) == nil {
		d.mu.Lock()
		suspicious := slices.ContainsFunc(d.watched, func(w watchedPath) bool { return w.strikes > 0 })
		d.mu.Unlock()
		if survey := d.survey(ctx, suspicious); ctx.Err() == nil {
			d.remember(survey, true)
		}
		d.watchEngine(ctx)
	}
}

// Paths returns the last results for the node's paths. It does not block.
func (d *Doctor) Paths() []WatchedPath {
	d.mu.Lock()
	defer d.mu.Unlock()
	paths := make([]WatchedPath, len(d.watched))
	for i, w := range d.watched {
		paths[i] = WatchedPath{Path: w.Path, Faulty: w.strikes >= maxStrikes}
	}
	return paths
}

// lastSurvey returns the paths as Run has found them. It leaves out those that have failed only for a moment. The faulty
// ones come first, because a long list is cut.
func (d *Doctor) lastSurvey() pathprobe.Survey {
	d.mu.Lock()
	defer d.mu.Unlock()
	survey := d.gaps
	var faulty, others []pathprobe.Path
	for _, w := range d.watched {
		switch state := w.State(); {
		case w.strikes >= maxStrikes:
			faulty = append(faulty, w.Path)
		case state == pathprobe.Healthy, state == pathprobe.Untested:
			others = append(others, w.Path)
		default:
			survey.Error = "a path has failed once, and is probed again"
		}
	}
	survey.Paths = slices.Concat(faulty, others)
	return survey
}

// remember replaces the watched paths. Only surveys by the clock add strikes, so that these measure time.
func (d *Doctor) remember(survey pathprobe.Survey, byClock bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gaps = pathprobe.Survey{Skipped: survey.Skipped, Sampled: survey.Sampled, Error: survey.Error}
	next := make([]watchedPath, len(survey.Paths))
	for i, p := range survey.Paths {
		old := watchedPath{Path: p}
		same := func(w watchedPath) bool { return w.PeerID == p.PeerID && w.Kind == p.Kind }
		if at := slices.IndexFunc(d.watched, same); at >= 0 {
			old = d.watched[at]
		}
		next[i] = watchedPath{Path: p, strikes: old.strikes}
		switch f, faulty := p.Finding(""); {
		case p.State() == pathprobe.Untested:
			next[i] = old
		case !faulty:
			next[i].strikes = 0
			if old.strikes >= maxStrikes {
				d.cfg.Logger.Info("path to another node works again", "peer", p.Peer, "port", p.PortName())
			}
		case byClock:
			if next[i].strikes++; next[i].strikes == maxStrikes {
				d.cfg.Logger.Warn("path to another node is faulty", "cause", f.Cause, "remedy", f.Remedy)
			}
		}
	}
	d.watched = next
}
