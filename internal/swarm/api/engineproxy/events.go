package engineproxy

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/eventfeed"
)

// maxEvent is the largest event that is forwarded, in bytes.
const maxEvent = 4 << 20

// events streams the events of the engine and of the swarm: past events sorted by time,
// then new ones as they happen. The engine's events are forwarded unchanged.
func (p *Proxy) events(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	filters, err := apifilter.Parse(query.Get("filters"))
	if err != nil {
		return err
	}
	since, err := dockerapi.Timestamp("since", query.Get("since"))
	if err != nil {
		return err
	}
	until, err := dockerapi.Timestamp("until", query.Get("until"))
	if err != nil {
		return err
	}
	past, next, end := p.feed.Listen()
	defer end()
	now := time.Now()
	m := &eventStream{proxy: p, w: w, r: r, user: access.UserOf(r.Context()), filters: filters}
	if !since.Before(now) || since.IsZero() && until.IsZero() {
		return m.follow(query, next)
	}
	// An engine sends past and new events without a mark between them. Two requests, one
	// for each, avoid having to detect where the past ends.
	if !until.IsZero() && !until.After(now) {
		_, err := m.replay(query, selectEvents(past, filters, since, until))
		return err
	}
	query.Set("until", unixNano(now))
	if more, err := m.replay(query, selectEvents(past, filters, since, time.Time{})); err != nil || !more {
		return err
	}
	query.Set("since", unixNano(now.Add(1)))
	query.Del("until")
	if !until.IsZero() {
		query.Set("until", unixNano(until))
	}
	return m.follow(query, next)
}

// selectEvents returns the events between two times that match the filters. A zero time is no
// bound.
func selectEvents(all []eventfeed.Event, filters apifilter.Args, since, until time.Time) []eventfeed.Event {
	return slices.DeleteFunc(all, func(ev eventfeed.Event) bool {
		return !since.IsZero() && ev.TimeNano < since.UnixNano() || !until.IsZero() && ev.TimeNano > until.UnixNano() || !ev.Matches(filters)
	})
}

// eventStream is a response that merges the engine's event stream with the swarm's.
type eventStream struct {
	proxy   *Proxy
	w       http.ResponseWriter
	r       *http.Request
	user    *access.User
	filters apifilter.Args
	begun   bool
	before  string // written before each event, in the format that the engine chose
}

// ask requests events from the engine. If the engine rejects the request, ask forwards
// its error to the client and returns nil.
func (m *eventStream) ask(query url.Values) (*http.Response, error) {
	out := m.proxy.engine.outgoing(m.r)
	out.URL.RawQuery = query.Encode()
	resp, err := m.proxy.ask(out)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		if !m.begun {
			rawstream.Relay(m.w, resp)
		}
		return nil, nil
	}
	if !m.begun {
		m.begun = true
		maps.Copy(m.w.Header(), rawstream.EndToEnd(resp.Header))
		if strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json-seq") {
			m.before = recordSeparator
		}
		m.w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(m.w).Flush()
	}
	return resp, nil
}

// recordSeparator starts each event of a JSON text sequence (RFC 7464).
const recordSeparator = "\x1e"

// timedEvent is an encoded event with its time.
type timedEvent struct {
	at   int64 // Unix time in ns
	line []byte
}

// replay sends past events. It reports whether the client is still connected.
func (m *eventStream) replay(query url.Values, ours []eventfeed.Event) (more bool, err error) {
	resp, err := m.ask(query)
	if resp == nil {
		return false, err
	}
	defer resp.Body.Close()
	var all []timedEvent
	for _, ev := range ours {
		if ev.IsVisibleTo(m.user) {
			all = append(all, timedEvent{ev.TimeNano, m.line(ev)})
		}
	}
	lines := newLines(resp.Body)
	for lines.Scan() {
		if at, shown := parseEvent(lines.Bytes()); shown {
			all = append(all, timedEvent{at, append(bytes.Clone(lines.Bytes()), '\n')})
		}
	}
	if lines.Err() != nil {
		panic(http.ErrAbortHandler) // only an aborted connection shows the client that events are missing
	}
	// A stable sort keeps the engine's order of events with equal times.
	slices.SortStableFunc(all, func(a, b timedEvent) int { return cmp.Compare(a.at, b.at) })
	for _, ev := range all {
		if _, err := m.w.Write(ev.line); err != nil {
			return false, nil
		}
	}
	return http.NewResponseController(m.w).Flush() == nil, nil
}

// follow sends new events until the engine ends its stream or the client disconnects.
func (m *eventStream) follow(query url.Values, next <-chan eventfeed.Event) error {
	resp, err := m.ask(query)
	if resp == nil {
		return err
	}
	done := make(chan struct{})
	theirs := make(chan []byte)
	lines := newLines(resp.Body)
	go func() {
		defer close(theirs)
		for lines.Scan() {
			if _, shown := parseEvent(lines.Bytes()); !shown {
				continue
			}
			select {
			case theirs <- append(bytes.Clone(lines.Bytes()), '\n'):
			case <-done:
				return
			}
		}
	}()
	defer func() {
		close(done)
		resp.Body.Close()
		for range theirs { // wait for the reading goroutine to end
		}
	}()
	for {
		select {
		case line, more := <-theirs:
			if !more && lines.Err() != nil && m.r.Context().Err() == nil {
				panic(http.ErrAbortHandler) // only an aborted connection shows the client that the stream has failed
			}
			if !more || !m.send(line) {
				return nil
			}
		case ev, more := <-next:
			if !more {
				m.proxy.logger.Warn("client reads events too slowly; disconnecting it")
				panic(http.ErrAbortHandler)
			}
			if ev.Matches(m.filters) && ev.IsVisibleTo(m.user) && !m.send(m.line(ev)) {
				return nil
			}
		}
	}
}

func (m *eventStream) send(line []byte) bool {
	_, err := m.w.Write(line)
	return err == nil && http.NewResponseController(m.w).Flush() == nil
}

func (m *eventStream) line(ev eventfeed.Event) []byte {
	return []byte(m.before + string(ev.Raw) + "\n")
}

func newLines(r io.Reader) *bufio.Scanner {
	s := bufio.NewScanner(r)
	s.Buffer(nil, maxEvent)
	return s
}

// parseEvent returns the time of an engine's event, and whether to forward it. Events of the
// engine's own swarm mode are hidden, and so are events about which engines are available
// to managers.
func parseEvent(line []byte) (at int64, ok bool) {
	var ev struct {
		Scope    string `json:"scope"`
		Type     string
		TimeNano int64 `json:"timeNano"`
	}
	_ = json.Unmarshal(bytes.TrimPrefix(line, []byte(recordSeparator)), &ev) // forward what cannot be decoded; clients may understand it
	return ev.TimeNano, ev.Scope != "swarm" && ev.Type != "swarm"
}

func unixNano(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }
