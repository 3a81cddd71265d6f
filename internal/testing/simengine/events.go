package simengine

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	pastEvents = 256  // kept for clients that resume, as in real engines
	eventQueue = 4096 // per listener; slower ones are disconnected
)

// eventHub distributes an engine's events. The engine's mu guards it.
type eventHub struct {
	past      []*event // at most pastEvents
	lastNano  int64    // timestamps in nanoseconds are unique
	listeners map[chan *event]bool
}

type event struct {
	kind, action, id string
	attributes       map[string]string
	nano             int64
	line             []byte
}

func (e *Engine) emitContainer(c *container, action string, more map[string]string) {
	attributes := make(map[string]string, len(c.labels)+len(more)+2)
	maps.Copy(attributes, c.labels)
	attributes["name"], attributes["image"] = c.name, c.image
	maps.Copy(attributes, more)
	e.emit("container", action, c.id, attributes)
}

// Emit sends an event. Engines that are not Quiet also send events for their own changes.
func (e *Engine) Emit(kind, action, id string, attributes map[string]string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.makeEvent(kind, action, id, attributes)
}

// EmitRaw sends a line that need not be a valid event.
func (e *Engine) EmitRaw(line string) {
	var read struct {
		TimeNano int64 `json:"timeNano"`
	}
	_ = json.Unmarshal([]byte(line), &read) // invalid events get the timestamp zero
	e.mu.Lock()
	defer e.mu.Unlock()
	e.send(&event{nano: read.TimeNano, line: []byte(line + "\n")})
}

// Listeners returns the number of open event streams.
func (e *Engine) Listeners() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.events.listeners)
}

func (e *Engine) emit(kind, action, id string, attributes map[string]string) {
	if !e.cfg.Quiet {
		e.makeEvent(kind, action, id, attributes)
	}
}

func (e *Engine) makeEvent(kind, action, id string, attributes map[string]string) {
	h := &e.events
	h.lastNano = max(h.lastNano+1, time.Now().UnixNano())
	ev := &event{kind: kind, action: action, id: id, attributes: attributes, nano: h.lastNano}
	ev.line = ev.appendLine(make([]byte, 0, 768))
	e.send(ev)
}

// appendLine appends the event as JSON. Like lists, it is written by hand for speed.
func (ev *event) appendLine(b []byte) []byte {
	text := func(key, value string) { b = append(appendText(append(b, key...), value), ',') }
	b = append(b, '{')
	if ev.kind == "container" {
		text(`"status":`, ev.action)
		text(`"id":`, ev.id)
		text(`"from":`, ev.attributes["image"])
	}
	text(`"Type":`, ev.kind)
	text(`"Action":`, ev.action)
	text(`"Actor":{"ID":`, ev.id)
	b = appendMap(append(b, `"Attributes":`...), ev.attributes)
	return fmt.Appendf(b, `},"scope":"local","time":%d,"timeNano":%d}`+"\n", ev.nano/int64(time.Second), ev.nano)
}

// send stores an event and sends it to all listeners; mu must be held.
func (e *Engine) send(ev *event) {
	h := &e.events
	if len(h.past) == pastEvents {
		copy(h.past, h.past[1:])
		h.past = h.past[:pastEvents-1]
	}
	h.past = append(h.past, ev)
	for ch := range h.listeners {
		select {
		case ch <- ev:
		default:
			delete(h.listeners, ch)
			close(ch) // the code that removes it from listeners closes it
		}
	}
}

func (ev *event) matches(f filters) bool {
	attribute := func(kind, key string) bool {
		return f.any(kind, func(v string) bool {
			return ev.kind == kind && (ev.id == v || strings.HasPrefix(ev.id, v) || ev.attributes[key] == v)
		})
	}
	return f.any("type", func(v string) bool { return ev.kind == v }) &&
		f.any("event", func(v string) bool { return ev.action == v }) &&
		attribute("container", "name") && attribute("image", "name") && attribute("network", "name") && attribute("volume", "name") &&
		f.labels(ev.attributes)
}

// parseTime parses seconds since the epoch with an optional fraction, or RFC 3339.
func parseTime(s string) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	seconds, fraction, _ := strings.Cut(s, ".")
	n, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		t, terr := time.Parse(time.RFC3339Nano, s)
		if terr != nil {
			return t, fmt.Errorf("%q is not a time: use seconds since 1970, or RFC 3339", s)
		}
		return t, nil
	}
	var nano int64
	if fraction != "" {
		if nano, err = strconv.ParseInt((fraction + "000000000")[:9], 10, 64); err != nil || nano < 0 {
			return time.Time{}, fmt.Errorf("%q is not a time: invalid fraction", s)
		}
	}
	return time.Unix(n, nano), nil
}

func (e *Engine) streamEvents(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	f, ok := readFilters(w, query, "type", "event", "container", "image", "network", "volume", "label")
	if !ok {
		return
	}
	since, err := parseTime(query.Get("since"))
	if err != nil {
		fail(w, http.StatusBadRequest, err.Error())
		return
	}
	until, err := parseTime(query.Get("until"))
	if err != nil {
		fail(w, http.StatusBadRequest, err.Error())
		return
	}
	var out []byte
	var ch chan *event // nil if only past events are requested
	e.mu.Lock()
	if !since.IsZero() {
		for _, ev := range e.events.past {
			if ev.nano >= since.UnixNano() && (until.IsZero() || ev.nano <= until.UnixNano()) && ev.matches(f) {
				out = append(out, ev.line...)
			}
		}
	}
	if until.IsZero() || until.After(time.Now()) {
		ch = make(chan *event, eventQueue)
		if e.events.listeners == nil {
			e.events.listeners = map[chan *event]bool{}
		}
		e.events.listeners[ch] = true
	}
	e.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	_, _ = w.Write(out) // the loop detects a disconnected client
	if ch == nil {
		return
	}
	defer e.unlisten(ch)
	var end <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
		defer t.Stop()
		end = t.C
	}
	streamTo(w, r, f, ch, end)
}

func streamTo(w http.ResponseWriter, r *http.Request, f filters, ch <-chan *event, end <-chan time.Time) {
	flush := http.NewResponseController(w).Flush
	if flush() != nil {
		return
	}
	for {
		select {
		case <-r.Context().Done():
			return
		case <-end:
			return
		case ev, ok := <-ch:
			if !ok {
				return
			}
			if !ev.matches(f) {
				continue
			}
			if _, err := w.Write(ev.line); err != nil || len(ch) == 0 && flush() != nil {
				return
			}
		}
	}
}

func (e *Engine) unlisten(ch chan *event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.events.listeners, ch)
}
