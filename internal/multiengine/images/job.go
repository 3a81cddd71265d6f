package images

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// Emit writes lines of a progress stream to the client and must flush them. After the first
// call, an error can no longer be reported as an HTTP status.
type Emit func(lines []byte) error

const (
	// progressInterval is the minimum time between two progress updates.
	// progressIntervalPerEngine is added for each engine, so that a thousand engines don't flood
	// a client: it gets at most some 500 lines per second.
	progressInterval          = 100 * time.Millisecond
	progressIntervalPerEngine = 2 * time.Millisecond
	// maxStreamLines bounds the lines that are kept to be printed at the end.
	maxStreamLines = 10000
)

// imageJob is an image operation that runs on many engines at once and reports their progress.
// Each engine has one line on the client's terminal, labeled with the node's name, which shows
// only its latest progress.
type imageJob struct {
	title string // such as "Pulling busybox:latest..."
	// quiet hides all progress except for lines that are to be printed verbatim.
	quiet bool
	// countsOnly shows only progress bar updates, which clients without a terminal leave out.
	countsOnly bool
	// afterUpload delays all output until the client has sent the whole archive, because some
	// clients don't read the response before.
	afterUpload bool
	doneStatus  string // final status of an engine that succeeded; "" for the engine's own last status
	// trusted are the engines for which enginePart.loaded is kept.
	trusted map[*engine.Engine]bool

	outputReady <-chan struct{} // closed when output to the client may start; nil for at once
	wake        wake.Signal

	parts []*enginePart // set before the work starts

	mu       sync.Mutex
	accepted bool     // an engine has accepted the request; guarded by mu
	verbatim []string // lines to print verbatim, without duplicates; guarded by mu
	seen     map[string]bool
}

// enginePart is the state of one engine in an imageJob. Mutable fields are guarded by the job's
// mu.
type enginePart struct {
	m       *engine.Engine
	ctx     context.Context
	cancel  context.CancelCauseFunc
	line    []byte   // latest progress
	shown   []byte   // last line emitted
	loaded  []string // the names that the engine has reported as loaded
	running bool
	err     error
}

// run calls work for every engine concurrently and emits progress until all have returned. It
// returns the engines that failed. Work on an engine that stops answering probes is canceled.
func (j *imageJob) run(ctx context.Context, engines []*engine.Engine, emit Emit, work func(ctx context.Context, e *engine.Engine, reporter *progressReporter) error) []fanout.Failure {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	j.wake = wake.New()
	j.seen = map[string]bool{}
	j.parts = make([]*enginePart, len(engines))
	for i, e := range engines {
		j.parts[i] = &enginePart{m: e, running: true}
		j.parts[i].ctx, j.parts[i].cancel = context.WithCancelCause(ctx)
		j.parts[i].line = j.formatLine(j.parts[i], "", nil)
	}
	var wg sync.WaitGroup
	for _, p := range j.parts {
		wg.Go(func() {
			defer p.cancel(nil)
			err := work(p.ctx, p.m, &progressReporter{j, p})
			// The stream of an unresponsive engine may end without an error when it is canceled.
			cause := context.Cause(p.ctx)
			if errors.Is(cause, errUnresponsive) || err != nil && cause != nil {
				err = cause
			}
			j.finishPart(p, err)
		})
	}
	j.emitProgress(ctx, emit, cancel)
	wg.Wait()
	var failed []fanout.Failure
	for _, p := range j.parts {
		if p.err != nil {
			failed = append(failed, fanout.Failure{From: p.m, Err: p.err})
		}
	}
	return failed
}

// emitProgress emits new progress periodically until all engines have finished.
func (j *imageJob) emitProgress(ctx context.Context, emit Emit, giveUp context.CancelFunc) {
	ticker := time.NewTicker(max(progressInterval, time.Duration(len(j.parts))*progressIntervalPerEngine))
	defer ticker.Stop()
	for {
		lines, ended := j.pendingLines()
		if len(lines) > 0 {
			if err := emit(lines); err != nil {
				giveUp()
			}
		}
		if ended {
			return
		}
		select {
		case <-ticker.C:
			j.cancelUnresponsive()
		case <-j.wake:
		case <-ctx.Done():
			// The work functions see the cancellation too, and return.
			<-j.wake
		}
	}
}

// pendingLines returns the lines not emitted yet, and whether all engines have finished. After
// that, the lines contain each engine's last line and the verbatim ones.
func (j *imageJob) pendingLines() (lines []byte, ended bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	ended = true
	for _, p := range j.parts {
		ended = ended && !p.running
	}
	if !j.accepted || !ended && !j.mayEmit() {
		return nil, ended
	}
	for _, p := range j.parts {
		if !j.quiet && !bytes.Equal(p.line, p.shown) {
			lines = append(lines, p.line...)
			p.shown = p.line
		}
	}
	if ended {
		for _, text := range j.verbatim {
			m := progressMessage{Stream: text}
			lines = append(lines, m.encode()...)
		}
	}
	return lines, ended
}

func (j *imageJob) mayEmit() bool {
	if j.outputReady == nil {
		return true
	}
	select {
	case <-j.outputReady:
		return true
	default:
		return false
	}
}

// cancelUnresponsive cancels the work on engines that stopped answering. A response stream
// would otherwise block for as long as the connection stays open.
func (j *imageJob) cancelUnresponsive() {
	for _, p := range j.parts {
		if !p.m.Answers() {
			p.cancel(errUnresponsive)
		}
	}
}

// errUnresponsive is the cancellation cause of work on an engine that stopped answering probes.
var errUnresponsive = errors.New("the engine has stopped answering")

// engineContext returns a copy of ctx that is also canceled when the engine stops answering. It
// is for response streams, which would otherwise block for as long as the connection stays
// open. The caller must call stop.
func engineContext(ctx context.Context, e *engine.Engine) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				if !e.Answers() {
					cancel(errUnresponsive)
				}
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// finishPart records the result of one engine.
func (j *imageJob) finishPart(p *enginePart, err error) {
	j.mu.Lock()
	p.running, p.err = false, err
	switch {
	case err != nil:
		p.line = j.formatLine(p, fanout.Reason(err), nil)
	case j.doneStatus != "":
		p.line = j.formatLine(p, j.doneStatus, nil)
	}
	last := true
	for _, other := range j.parts {
		last = last && !other.running
	}
	j.mu.Unlock()
	if last {
		j.wake.Notify()
	}
}

// formatLine encodes the progress line of one engine. Details are always set, because terminals
// keep only lines with details in place.
func (j *imageJob) formatLine(p *enginePart, status string, detail []byte) []byte {
	m := progressMessage{ID: p.m.Name(), Status: j.title, Detail: detail}
	if status != "" {
		m.Status += " : " + status
	}
	if len(detail) == 0 {
		m.Detail = []byte("{}")
	}
	if j.countsOnly && !m.hasProgress() {
		return nil
	}
	return m.encode()
}

// progressReporter reports the progress of one engine to its imageJob.
type progressReporter struct {
	job  *imageJob
	part *enginePart
}

// accepted records that an engine has accepted the request, so the result can no longer be
// reported as an HTTP status alone.
func (t *progressReporter) accepted() {
	t.job.mu.Lock()
	first := !t.job.accepted
	t.job.accepted = true
	t.job.mu.Unlock()
	if first {
		t.job.wake.Notify()
	}
}

// message forwards a progress message of the engine.
func (t *progressReporter) message(m *progressMessage) {
	j := t.job
	j.mu.Lock()
	defer j.mu.Unlock()
	if m.Stream != "" && !j.countsOnly && !j.seen[m.Stream] && len(j.verbatim) < maxStreamLines {
		j.seen[m.Stream] = true
		j.verbatim = append(j.verbatim, m.Stream)
	}
	if name, ok := strings.CutPrefix(m.Stream, "Loaded image: "); ok && j.trusted[t.part.m] {
		t.part.loaded = append(t.part.loaded, strings.TrimSpace(name))
	}
	if m.Status == "" {
		return
	}
	status := m.Status
	if m.ID != "" {
		status += " " + m.ID
	}
	if line := j.formatLine(t.part, status, m.Detail); line != nil {
		t.part.line = line
	}
}
