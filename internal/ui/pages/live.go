package pages

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/url"
	"sync"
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

// openPage is a page in a browser.
type openPage struct {
	*handler
	address *url.URL
	used    *usage // by the container of the page; nil before it runs
	workers sync.WaitGroup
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

	p := &openPage{handler: h, address: address}
	defer p.workers.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var last message
	for {
		changed := h.feed.Changed()
		m, moreUsed, err := p.next(ctx)
		if err != nil {
			return
		}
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
		case <-moreUsed:
		case <-time.After(idleInterval - pause):
		case <-ctx.Done():
			return
		}
	}
}

// next renders the page. The channel is closed when the usage of the page's container has a new sample.
func (p *openPage) next(ctx context.Context) (message, <-chan struct{}, error) {
	page := p.pageOf(p.feed.View(), p.address)
	if p.used == nil && page.container != "" && p.options.Stats != nil {
		p.used = &usage{}
		p.workers.Go(func() { p.used.follow(ctx, p.options.Stats, page.container) })
	}
	var moreUsed <-chan struct{}
	if p.used != nil {
		page.Usage, moreUsed = p.used.charts()
	}
	content, err := p.render(page)
	return message{Title: page.Title, Main: content}, moreUsed, err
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
