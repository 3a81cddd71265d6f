package engine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/lib/backoff"
)

// Event is an event from an engine's event stream.
type Event struct {
	Type   string
	Action string
	Actor  struct {
		ID         string
		Attributes rawjson.StringMap
	}
	Scope    string `json:"scope"`
	Time     int64  `json:"time"`
	TimeNano int64  `json:"timeNano"`
	// Raw is the event as the engine sent it, without a newline.
	Raw json.RawMessage `json:"-"`
}

const (
	maxEvent   = 1 << 20 // maximum size of an event in bytes
	lineBuffer = 1024    // bytes; allocated for the lifetime of each engine
	// resumeOverlap is subtracted from the time of the last event when the stream is resumed,
	// because engines assign timestamps before they order events.
	resumeOverlap = 2 * time.Second
	resumeMin     = 100 * time.Millisecond
	resumeMax     = 5 * time.Second
	// pastEvents is the maximum number of past events returned for an engine that keeps more
	// than the usual 256. The newest are returned.
	pastEvents = 8192
	// seenEvents is the number of events remembered to drop duplicates. An engine replays at
	// most 256 after a reconnect.
	seenEvents = 1024
)

// eventStream is the position in a stream of events, by the engine's clock.
type eventStream struct {
	log       *eventLog
	start     time.Time // earlier events are not asked for
	last      time.Time // of the newest event
	withTasks bool
}

// since returns the time from which to resume, in the format of the API.
func (s *eventStream) since() string {
	t := s.last.Add(-resumeOverlap)
	if t.Before(s.start) {
		t = s.start
	}
	return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond())
}

// eventLog tracks the events of one engine across streams and reconnects, so that each event is reported once.
type eventLog struct {
	mu    sync.Mutex // guards the fields below, and is held while an event is reported
	tasks taskfilter.Events
	// ring contains hashes instead of events, and has no index, because events can be long and
	// there are many engines.
	seed maphash.Seed
	ring []uint64 // of at most seenEvents; grows, since most engines are quiet
	next int      // where ring begins, once it is full
	// created has the IDs of at most seenEvents containers whose last event was their creation.
	created map[string]bool
}

func newEventLog() *eventLog { return &eventLog{seed: maphash.MakeSeed(), created: map[string]bool{}} }

// first records an event and reports whether it is new.
func (l *eventLog) first(ev *Event) bool {
	key := maphash.Bytes(l.seed, ev.Raw)
	if slices.Contains(l.ring, key) {
		return false
	}
	if len(l.ring) < seenEvents {
		l.ring = append(l.ring, key)
	} else {
		l.ring[l.next] = key
		l.next = (l.next + 1) % seenEvents
	}
	return true
}

// precedesStart records an event, and reports whether it connects a new container to a network. That is
// a step of the container's first start, whose own event follows.
func (l *eventLog) precedesStart(ev *Event) bool {
	switch {
	case ev.Type == "network":
		return ev.Action == "connect" && l.created[ev.Actor.Attributes["container"]]
	case ev.Type == "container" && ev.Action == "create" && len(l.created) < seenEvents:
		l.created[ev.Actor.ID] = true
	case ev.Type == "container":
		delete(l.created, ev.Actor.ID)
	}
	return false
}

// followEvents reads the event stream and reopens it whenever it ends, until ctx is done. stream may be nil.
// resumed is called after each reconnect. Events missed in between are replayed by the engine
// (the last 256) or covered by the refresh that follows.
func (e *Engine) followEvents(
	ctx context.Context, s *eventStream, stream io.ReadCloser, resumed func(context.Context) error,
) {
	delay := backoff.Backoff{Min: resumeMin, Max: resumeMax, Jitter: 0.5}
	for {
		began := time.Now()
		var err error
		if stream != nil {
			err = e.passEvents(s, stream)
			_ = stream.Close()
		}
		if time.Since(began) > resumeMax {
			delay.Reset()
		}
		for stream = nil; stream == nil; {
			if ctx.Err() != nil {
				return
			}
			e.cfg.Logger.Debug("no event stream", "engine", e.Name(), "addr", e.addr, "err", err)
			e.RetryNow()
			if delay.Wait(ctx) != nil {
				return
			}
			stream, err = e.resumeEvents(ctx, s, resumed)
		}
	}
}

func (e *Engine) resumeEvents(
	ctx context.Context, s *eventStream, resumed func(context.Context) error,
) (io.ReadCloser, error) {
	stream, err := e.openEvents(ctx, s)
	if errdefs.IsInvalidArgument(err) {
		// The engine may be a newer one now, and refuse the version we ask in.
		e.dirty.mark(func(d *dirtySet) { d.identity = true })
	}
	if err != nil {
		return nil, err
	}
	if err := resumed(ctx); err != nil {
		stream.Close()
		return nil, err
	}
	return stream, nil
}

// openEvents opens the event stream at its position. The caller closes it.
func (e *Engine) openEvents(ctx context.Context, s *eventStream) (io.ReadCloser, error) {
	// A timer limits the wait for the response header. A context timeout would also end the
	// stream itself.
	ctx, cancel := context.WithCancelCause(ctx)
	late := time.AfterFunc(e.cfg.CallTimeout, func() {
		cancel(fmt.Errorf("its event stream did not open within %s", e.cfg.CallTimeout))
	})
	defer late.Stop()
	r := Request{Method: http.MethodGet, Path: "/events", Query: url.Values{"since": {s.since()}}, own: true}
	if !s.withTasks {
		r.Header = e.inventoryHeader()
	}
	resp, err := e.send(ctx, r)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = ReadError(resp)
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	return &bodyWithCancel{ReadCloser: resp.Body, cancel: cancel}, nil
}

// passEvents reports the events of the stream until it ends.
func (e *Engine) passEvents(s *eventStream, stream io.Reader) error {
	return readEvents(stream, func(ev Event) {
		if t := time.Unix(0, ev.TimeNano); t.After(s.last) {
			s.last = t
		}
		s.log.mu.Lock()
		defer s.log.mu.Unlock()
		if !s.log.first(&ev) {
			return
		}
		if e.cfg.Listeners != nil && s.log.tasks.OfTask(ev.Type, ev.Action, ev.Actor.ID, ev.Actor.Attributes) {
			e.recordPause(&ev)
		} else {
			e.noteEvent(&ev, s.log.precedesStart(&ev))
		}
		e.cfg.Observer.EngineEvent(e, ev)
	}, func(err error) {
		e.cfg.Logger.Warn("event cannot be read", "engine", e.Name(), "err", err)
		e.dirty.mark((*dirtySet).inventory)
	})
}

// readEvents calls each for every event in a stream of JSON lines. For invalid lines it calls
// skipped and continues, because after a reconnect the engine would send the same line again. It
// always returns an error, io.EOF at the end of the stream.
func readEvents(r io.Reader, each func(Event), skipped func(error)) error {
	lines := bufio.NewReaderSize(r, lineBuffer)
	for {
		line, err := readLine(lines, maxEvent)
		if line = bytes.TrimSpace(line); len(line) > 0 && err == nil {
			ev, perr := ParseEvent(line)
			if perr != nil {
				skipped(perr)
			} else {
				each(ev)
			}
		}
		switch {
		case errors.Is(err, errLongLine):
			skipped(err)
		case err != nil:
			return err
		}
	}
}

var errLongLine = errors.New("line is too long")

// readLine reads up to the next newline. Lines longer than limit are skipped and return
// errLongLine. The result may be valid only until the next read.
func readLine(r *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	long := false
	for {
		part, err := r.ReadSlice('\n')
		if line == nil && !long && err == nil && len(part) <= limit {
			return part, nil
		}
		if long = long || len(line)+len(part) > limit; !long {
			line = append(line, part...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case err != nil:
			return nil, err // drop an incomplete line
		case long:
			return nil, errLongLine
		default:
			return line, nil
		}
	}
}

// ParseEvent decodes an event and keeps a copy of line.
func ParseEvent(line []byte) (Event, error) {
	var ev Event
	if err := json.Unmarshal(line, &ev); err != nil {
		return ev, fmt.Errorf("decode event: %w", err)
	}
	ev.Raw = append(json.RawMessage(nil), line...)
	if ev.TimeNano == 0 {
		ev.TimeNano = ev.Time * int64(time.Second)
	}
	return ev, nil
}

// PastEvents returns past events that the engine still has. query is the query of the API
// request and must contain until.
func (e *Engine) PastEvents(ctx context.Context, query url.Values) ([]Event, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.CallTimeout)
	defer cancel()
	resp, err := e.Do(ctx, Request{Method: http.MethodGet, Path: "/events", Query: query})
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, ReadError(resp)
	}
	defer resp.Body.Close()
	var events []Event
	err = readEvents(resp.Body, func(ev Event) {
		if len(events) == 2*pastEvents {
			events = append(events[:0], events[pastEvents:]...)
		}
		events = append(events, ev)
	}, func(error) {})
	events = events[max(0, len(events)-pastEvents):]
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return events, err
}

// noteEvent marks the parts of the inventory that an event affects.
func (e *Engine) noteEvent(ev *Event, precedesStart bool) {
	if ev.Type == "container" && ev.Action == "destroy" && ev.Actor.ID != "" {
		e.ForgetContainer(ev.Actor.ID) // final, although the response to an earlier request may still list the container
	}
	marks := e.marksOf(ev, precedesStart)
	e.announce(marks.containers)
	if !marks.isEmpty() {
		e.dirty.mark(func(d *dirtySet) { d.add(marks) })
	}
}

// marksOf returns what must be read again after an event. If a start event is about to follow, the container is
// left to that one.
func (e *Engine) marksOf(ev *Event, precedesStart bool) (d dirtySet) {
	switch ev.Type {
	case "container":
		switch {
		case isIgnored(ev.Action):
		case ev.Actor.ID == "":
			d.allContainers = true
		case ev.Action != "destroy":
			d.container(ev.Actor.ID, e.markedAt(ev.Action))
			d.images = ev.Action == "commit"
		}
	case "image":
		d.images = true
	case "network":
		id := ev.Actor.Attributes["container"]
		d.networks = id == "" || e.connectMayAddNetwork(ev.Actor.ID)
		if id != "" && !precedesStart {
			d.container(id, e.seq.Load())
		}
	case "volume":
		d.volumes = true
	case "daemon":
		d.identity = true
	}
	return d
}

// connectMayAddNetwork reports whether the list of networks may have changed when a container has joined or left a
// network. The list does not show containers. But for a network of many nodes, an engine may create docker_gwbridge
// without an event.
func (e *Engine) connectMayAddNetwork(networkID string) bool {
	known := e.Networks()
	i := slices.IndexFunc(known, func(n *Network) bool { return n.ID == networkID })
	if i < 0 {
		return true
	}
	isGateway := func(n *Network) bool { return n.Name == "docker_gwbridge" }
	return known[i].Driver != "bridge" && !slices.ContainsFunc(known, isGateway)
}

// ignoredActions contains the container actions that do not change the inventory.
var ignoredActions = map[string]bool{
	"top": true, "resize": true, "export": true, "attach": true, "detach": true,
	"extract-to-dir": true, "archive-path": true, "copy": true,
}

func isIgnored(action string) bool {
	// Some actions have details after a colon.
	action, _, _ = strings.Cut(action, ":")
	return ignoredActions[action] || strings.HasPrefix(action, "exec_")
}
