package streams

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// firstLines is how many lines of each task a page starts with.
	firstLines = "1000"
	// missedLines is how many a page gets that was away. It keeps no more of them.
	missedLines = "10000"
	// Lines that come within batchTime are sent together, in the order of their times. Those of several
	// tasks arrive in any order, so the page merges each batch into the lines that it has.
	batchTime = 100 * time.Millisecond
	maxBatch  = 1000
	// keepAlive is the time between signs of life of a stream without lines.
	keepAlive = 20 * time.Second
)

// showLog writes the page of a log. A script fills it from the stream.
func (h *handler) showLog(find finder) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		data := struct {
			*source
			Problem, Path, Assets, Down string
		}{Path: r.URL.EscapedPath(), Assets: h.assets}
		var err error
		if data.source, err = find(r.Context(), r.PathValue("id")); err != nil {
			data.source, data.Problem = &source{Title: "unknown"}, h.explain(err, r.PathValue("id"))
		}
		data.Down = strings.Join(data.downNodes(h.feed.View()), ", ")
		h.write(w, r, "logs.html", "Logs of "+data.Title, data)
	}
}

// followLog sends lines as server-sent events: "lines" with an array, "end" when there will be no more,
// and "problem" with the reason if the log cannot be read.
func (h *handler) followLog(find finder) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.Header().Set("Cache-Control", "no-store")
		events := &eventWriter{w: w, control: http.NewResponseController(w)}
		log, err := find(r.Context(), r.PathValue("id"))
		if err != nil {
			events.send("problem", "", h.explain(err, r.PathValue("id")))
			return
		}
		// After a break, the browser sends the time of the last line that it has, and the page does too.
		o := options{follow: true, tail: firstLines, since: cmp.Or(r.Header.Get("Last-Event-ID"), r.URL.Query().Get("since"))}
		last, err := time.Parse(time.RFC3339Nano, o.since)
		if err != nil {
			o.since = ""
		} else {
			o.tail = missedLines
		}
		ctx, cancel := context.WithCancel(r.Context())
		lines, ended := make(chan line, maxBatch), make(chan error, 1)
		go func() {
			ended <- log.read(ctx, o, lines)
			close(lines)
		}()
		events.follow(lines, last)
		cancel()
		for range lines { //nolint:revive // until the reader has ended
		}
		if err := <-ended; err != nil {
			events.send("problem", "", err.Error())
			return
		}
		events.send("end", "", "The log ends here.")
	}
}

// eventWriter writes server-sent events. After an error it does nothing more.
type eventWriter struct {
	w       io.Writer
	control *http.ResponseController
	err     error
}

// send writes an event. With an id, the browser sends that back when it connects again.
func (e *eventWriter) send(name, id string, data any) {
	text, err := json.Marshal(data)
	if id != "" {
		id = "id: " + id + "\n"
	}
	e.write(fmt.Sprintf("event: %s\n%sdata: %s\n\n", name, id, text), err)
}

func (e *eventWriter) write(text string, err error) {
	if e.err = cmp.Or(e.err, err); e.err != nil {
		return
	}
	if _, e.err = io.WriteString(e.w, text); e.err == nil {
		e.err = e.control.Flush()
	}
}

// follow sends lines that are newer than last, until there are no more or the browser is gone.
func (e *eventWriter) follow(lines <-chan line, last time.Time) {
	alive := time.NewTicker(keepAlive)
	defer alive.Stop()
	e.write(": connected\n\n", nil)
	newest := last // the history of a task may arrive after newer lines of others
	for e.err == nil {
		select {
		case <-alive.C:
			e.write(": waiting\n\n", nil)
		case l, ok := <-lines:
			if !ok {
				return
			}
			batch := collect(l, lines)
			batch = slices.DeleteFunc(batch, func(l line) bool { return !l.Time.IsZero() && !l.Time.After(last) })
			if len(batch) > 0 {
				if t := batch[len(batch)-1].Time; t.After(newest) {
					newest = t
				}
				e.send("lines", newest.Format(time.RFC3339Nano), batch)
			}
		}
	}
}

// collect returns the lines that arrive within batchTime after the first, by time.
func collect(first line, lines <-chan line) []line {
	batch := []line{first}
	enough := time.NewTimer(batchTime)
	defer enough.Stop()
	for len(batch) < maxBatch {
		select {
		case l, ok := <-lines:
			if ok {
				batch = append(batch, l)
				continue
			}
		case <-enough.C:
		}
		break
	}
	slices.SortStableFunc(batch, func(a, b line) int { return a.Time.Compare(b.Time) })
	return batch
}

// downloadLog sends all lines as text.
func (h *handler) downloadLog(find finder) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		log, err := find(r.Context(), r.PathValue("id"))
		if err != nil {
			http.Error(w, h.explain(err, r.PathValue("id")), http.StatusNotFound)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Content-Disposition", "attachment; filename=log.txt")
		ctx, cancel := context.WithCancel(r.Context())
		lines, ended := make(chan line, maxBatch), make(chan error, 1)
		go func() {
			ended <- log.read(ctx, options{tail: "all"}, lines)
			close(lines)
		}()
		window := 0
		if log.Tasks {
			window = sortWindow
		}
		for l := range inOrder(lines, window) {
			if err := l.writeTo(w); err != nil {
				cancel()
			}
		}
		cancel()
		if err := <-ended; err != nil {
			_, _ = fmt.Fprintln(w, "The log is not complete:", err)
		}
	}
}

func (l line) writeTo(w io.Writer) error {
	text := l.Time.Format(time.RFC3339Nano) + " "
	if l.Task != "" {
		text += l.Task + " "
	}
	for _, p := range l.Parts {
		text += p.Text
	}
	_, err := io.WriteString(w, text+"\n")
	return err
}
