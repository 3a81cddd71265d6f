package pages

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

// stream is a page that receives its changes.
type stream struct {
	*bufio.Scanner
	t    *testing.T
	stop func()
}

// open asks for the changes of a page, in this process.
func open(t *testing.T, h http.Handler, address string) *stream {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, address, nil).WithContext(t.Context())
	w := newPipeWriter()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		h.ServeHTTP(w, r)
		_ = w.Close()
	}()
	lines := bufio.NewScanner(w.reader)
	lines.Buffer(nil, 10<<20)
	return &stream{Scanner: lines, t: t, stop: func() { _ = w.reader.Close(); <-ended }}
}

// next returns the next message, or an empty one for a comment.
func (s *stream) next() (m message) {
	s.t.Helper()
	for s.Scan() && s.Text() != "" {
		if data, ok := strings.CutPrefix(s.Text(), "data: "); ok {
			if err := json.Unmarshal([]byte(data), &m); err != nil {
				s.t.Fatal(err)
			}
		}
	}
	return m
}

func (m message) has(text string) bool { return strings.Contains(string(m.Main), text) }

// liveAddress returns where a page gets its changes.
func liveAddress(t *testing.T, h http.Handler, path string) string {
	t.Helper()
	_, rest, _ := strings.Cut(get(t, h, path).Body.String(), `data-live="`)
	address, _, _ := strings.Cut(rest, `"`)
	return strings.ReplaceAll(address, "&amp;", "&")
}

// withTask returns a copy of a view in which one task has just restarted.
func withTask(v *model.View, id string) *model.View {
	out := *v
	out.Services = slices.Clone(v.Services)
	for i, s := range out.Services {
		j := slices.IndexFunc(s.Tasks, func(t *model.Task) bool { return t.ID == id })
		if j < 0 {
			continue
		}
		service, task := *s, *s.Tasks[j]
		task.Since = time.Now()
		service.Tasks = slices.Clone(s.Tasks)
		service.Tasks[j] = &task
		out.Services[i] = &service
	}
	return &out
}

func TestLive_sendsAPageOnlyIfItHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := shop(time.Now())
		feed := newFakeFeed(v)
		h := New(feed, Options{})
		s := open(t, h, liveAddress(t, h, "/services/"+v.Services[0].ID))
		defer s.stop()
		first := s.next() // the view may have changed since the browser loaded the page
		if first.Title != "shop_api" || !first.has("shop_api.1") {
			t.Fatalf("a page that connects receives %v", first)
		}
		feed.set(withTask(v, v.Services[1].Tasks[0].ID))
		if m := s.next(); m != (message{}) {
			t.Errorf("after a change of another service, the page receives %v", m)
		}
		feed.set(withTask(v, v.Services[0].Tasks[0].ID))
		if m := s.next(); first.has("&lt;1m") || !m.has("&lt;1m") {
			t.Errorf("after the restart of a task, the page receives %v", m)
		}
	})
}

func TestLive_keepsAgesCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &model.View{Secrets: []*model.Secret{{Name: "key", Created: time.Now().Add(-45 * time.Second)}}}
		h := New(newFakeFeed(v), Options{})
		s := open(t, h, liveAddress(t, h, "/secrets"))
		defer s.stop()
		for _, want := range []string{">&lt;1m<", ">1m<"} {
			if m := s.next(); !m.has(want) {
				t.Errorf("the page has no %s: %v", want, m)
			}
		}
	})
}

func TestLive_limitsTheBytesPerSecondOfALargePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := large(1000, time.Now())
		feed := newFakeFeed(v)
		h := New(feed, Options{})
		s := open(t, h, liveAddress(t, h, "/tasks"))
		defer s.stop()
		size, start := len(s.next().Main), time.Now()
		feed.set(withTask(v, v.Services[0].Tasks[0].ID))
		s.next()
		if took := time.Since(start); float64(size)/took.Seconds() > liveRate+1 || took > 2*time.Second {
			t.Errorf("after %d bytes, the next message comes in %v", size, took)
		}
	})
}

func TestLive_waitsBetweenMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := shop(time.Now())
		feed := newFakeFeed(v)
		h := New(feed, Options{})
		s := open(t, h, liveAddress(t, h, "/services"))
		defer s.stop()
		s.next()
		start := time.Now()
		for _, problem := range []string{"a", "b", "c"} {
			now := *v
			now.Problem = problem
			feed.set(&now)
		}
		if m := s.next(); !m.has("</strong> c</p>") {
			t.Errorf("the page receives %v instead of the newest view", m)
		}
		if took := time.Since(start); took != liveInterval {
			t.Errorf("the message comes after %v", took)
		}
	})
}

func TestLive_refusesOtherAddresses(t *testing.T) {
	h := New(newFakeFeed(&model.View{}), Options{})
	if w := get(t, h, "/live"); w.Code != http.StatusBadRequest {
		t.Errorf("without a page: %d", w.Code)
	}
}
