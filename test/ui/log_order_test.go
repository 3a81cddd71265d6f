//go:build linux

package ui_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/ui/pages"
	"github.com/skep/skep/internal/ui/streams"
)

func TestLogs_putTheLateHistoryOfATaskInItsPlace(t *testing.T) {
	seen := make(chan struct{})
	docker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.44")
		if !strings.HasSuffix(r.URL.Path, "/logs") {
			_, _ = io.WriteString(w, `{"ID": "web", "Spec": {"TaskTemplate": {"ContainerSpec": {"TTY": true}}}}`)
			return
		}
		send := func(seconds ...string) {
			for _, s := range seconds {
				fmt.Fprintf(w, "2026-01-02T10:00:%sZ com.docker.swarm.task.id=t %[1]s\n", s)
			}
			_ = http.NewResponseController(w).Flush()
		}
		send("02", "03.5")
		select {
		case <-seen:
			send("01", "02.000001", "03.25", "04")
		case <-r.Context().Done():
		}
	}))
	t.Cleanup(docker.Close)
	feed := &madeUp{}
	feed.set(manyTasks(1, 1, 0, "running"))
	api := must(client.New(client.WithHost("tcp://" + docker.Listener.Addr().String())))
	t.Cleanup(func() { _ = api.Close() })
	mux := http.NewServeMux()
	mux.Handle("/", pages.New(feed, pages.Options{}))
	mux.Handle("/logs/", streams.New(feed, api, "", pages.Layout(feed, "")))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	b := newBrowser(t, server.URL+"/logs/service/web")
	const lines = "[...document.querySelectorAll('#log-lines .text')].map(e => e.textContent).join(' ')"
	b.eventually(t, "the first lines", lines+" === '02 03.5'")
	close(seen)
	b.eventually(t, "all lines in order", lines+" === '01 02 02.000001 03.25 03.5 04'")
}
