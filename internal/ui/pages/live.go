package pages

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// liveInterval is the shortest time between two messages to a page. Rolling updates change tasks many
	// times a second.
	liveInterval = 300 * time.Millisecond
	// liveRate is the most bytes per second that a page receives, so large pages get fewer messages.
	liveRate = 256 << 10
	// idleInterval is the longest time between two renderings of a page. It keeps ages current.
	idleInterval = 30 * time.Second
)

// message is what a page receives.
type message struct {
	Title string        `json:"title"`
	Main  template.HTML `json:"main"`
}

// live sends a page at once, and again after each change, until its browser leaves.
func (h *handler) live(w http.ResponseWriter, r *http.Request) {
	address, err := url.Parse(r.FormValue("page"))
	if err != nil || address.Path == "" {
		http.Error(w, "the parameter page must be the path of a page, such as /services", http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	out := http.NewResponseController(w)
	_ = out.SetWriteDeadline(time.Time{}) // servers that limit the time of other answers must not end this one

	ctx := r.Context()
	var last message
	for {
		changed := h.feed.Changed()
		page := h.pageOf(h.feed.View(), address)
		h.inspect(r.Context(), page, address)
		content, err := h.render(page)
		if err != nil {
			return
		}
		m := message{Title: page.Title, Main: content}
		if m == last {
			_, err = io.WriteString(w, ": current\n\n") // a comment, so that proxies keep the connection
		} else {
			err = send(w, m)
		}
		if err != nil || out.Flush() != nil {
			return
		}
		last = m
		pause := max(liveInterval, time.Duration(len(m.Main))*time.Second/liveRate)
		if backoff.Sleep(ctx, pause) != nil {
			return
		}
		select {
		case <-changed:
		case <-page.outdated:
		case <-page.measured:
		case <-page.polled:
		case <-time.After(idleInterval - pause):
		case <-ctx.Done():
			return
		}
	}
}

// send writes a message as a server-sent event.
func send(w io.Writer, m message) error {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false) // it is not in a page, and half as long
	if err := enc.Encode(m); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "data: %s\n", text.Bytes())
	return err
}
