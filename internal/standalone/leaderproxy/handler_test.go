package leaderproxy_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/standalone/leaderproxy"
)

func TestReplica_forwardsRequestsAndResponsesUnchanged(t *testing.T) {
	r, primary := replicaAndPrimary(t, func(m *manager, w http.ResponseWriter, req *http.Request) {
		w.Header().Set("X-Docker-Container-Path-Stat", "abc")
		w.Header().Set("X-Got", req.Header.Get("X-Registry-Auth")+"|"+req.Header.Get("Skep-Forwarded-By")+"|"+req.Header.Get("User-Agent")+"|"+req.Host)
		echo(m, w, req)
	})
	req := r.request(t, http.MethodPost, "/v1.41/containers/a%2Fb/copy?x=1&y=%20", strings.Repeat("z", 100))
	req.Header.Set("X-Registry-Auth", "secret")
	req.Header.Set("User-Agent", "Docker-Client/99")
	req.Host = "api.moby.localhost"
	got := r.send(t, req)
	got.want(t, http.StatusAccepted, "POST /v1.41/containers/a%2Fb/copy?x=1&y=%20 "+strings.Repeat("z", 100)+" by primary")
	if got.header.Get("X-Docker-Container-Path-Stat") != "abc" || got.header.Get("X-Manager") != "primary" {
		t.Errorf("the forwarded response lacks headers: %v", got.header)
	}
	if h := got.header.Get("X-Got"); h != "secret||Docker-Client/99|api.moby.localhost" {
		t.Errorf("the primary got %s", h)
	}
	r.do(t, http.MethodHead, "/containers/x/archive", "").want(t, http.StatusAccepted)
	r.do(t, http.MethodDelete, "/containers/x", "").want(t, http.StatusAccepted, "DELETE /containers/x  by primary")
	if n := r.served.Load(); n != 0 {
		t.Errorf("the replica served %d requests itself", n)
	}
	if n := primary.served.Load(); n != 3 {
		t.Errorf("the primary got %d requests", n)
	}
}

func TestReplica_servesRequestsAboutItselfLocally(t *testing.T) {
	r, _ := replicaAndPrimary(t, nil)
	for path, by := range map[string]string{
		"/_ping": "replica", "/v1.24/_ping": "replica", "/info": "replica", "/v1.41/info": "replica", "/debug": "replica", "/v1.41/debug/pprof": "replica",
		"/version": "primary", "/containers/info": "primary", "/containers/x/info": "primary", "/networks/_ping": "primary", "/volumes/debug": "primary",
		"/v1.41/containers/info": "primary", "/vx/info": "primary", "/v/info": "primary", "/information": "primary",
	} {
		got := r.do(t, http.MethodGet, path, "")
		if !strings.HasSuffix(got.body, " by "+by) {
			t.Errorf("%s: answered %q, want it from the %s", path, got.body, by)
		}
	}
}

func TestPrimary_servesEverythingLocally(t *testing.T) {
	p := open(t, "primary", nil)
	p.set(true, p.addr)
	p.do(t, http.MethodPost, "/containers/create?name=web", "{}").want(t, http.StatusAccepted, "{} by primary")
}

func TestPrimary_marksWriteRequests(t *testing.T) {
	type mark struct{}
	marked := func(c *leaderproxy.Config) {
		c.Writing = func(ctx context.Context) context.Context { return context.WithValue(ctx, mark{}, true) }
	}
	p := open(t, "primary", func(_ *manager, w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(mark{}) != nil {
			io.WriteString(w, "marked")
		}
	}, marked)
	p.set(true, p.addr)
	p.do(t, http.MethodPost, "/containers/create", "").want(t, http.StatusOK, "marked")
	if got := p.do(t, http.MethodGet, "/containers/json", ""); got.body != "" {
		t.Error("a GET request was marked as a write")
	}
}

func TestReplica_waitsForAPrimary(t *testing.T) {
	r, primary := replicaAndPrimary(t, nil)
	r.set(false, "")
	got := r.later(t, http.MethodPost, "/containers/create", "{}")
	select {
	case a := <-got:
		t.Fatalf("got the response %q without a primary, want the request to wait", a.body)
	case <-time.After(50 * time.Millisecond):
	}
	r.set(false, primary.addr)
	receive(t, "the response", got).want(t, http.StatusAccepted, "{} by primary")
}

func TestReplica_servesWaitingRequests_whenItBecomesThePrimary(t *testing.T) {
	r, _ := replicaAndPrimary(t, nil)
	r.set(false, "")
	got := r.later(t, http.MethodPost, "/containers/create", "{}")
	r.set(true, r.addr)
	receive(t, "the response", got).want(t, http.StatusAccepted, "{} by replica")
}

func TestReplica_failsWithoutAPrimary_afterTheTimeout(t *testing.T) {
	r, _ := replicaAndPrimary(t, nil, func(c *leaderproxy.Config) { c.Wait = 50 * time.Millisecond })
	r.set(false, "")
	r.do(t, http.MethodPost, "/containers/x/start", "").want(t, http.StatusServiceUnavailable,
		`{"message":"Unable to reach primary cluster manager (none was elected within 50ms; check that the discovery store is reachable, then try again): unknown"}`)
}

func TestReplica_servesReadsLocally_whileThereIsNoPrimary(t *testing.T) {
	r, _ := replicaAndPrimary(t, nil, func(c *leaderproxy.Config) { c.Wait = 50 * time.Millisecond })
	r.do(t, http.MethodGet, "/containers/json", "").want(t, http.StatusAccepted, "by primary")
	for what, address := range map[string]string{"no primary": "", "the primary is down": deadAddress(t)} {
		r.set(false, address)
		r.do(t, http.MethodGet, "/containers/json", "").want(t, http.StatusAccepted, "by replica")
		for _, order := range []string{"/containers/create", "/containers/x/start"} {
			r.do(t, http.MethodPost, order, "").want(t, http.StatusServiceUnavailable, "Unable to reach primary cluster manager (")
		}
		if got := r.do(t, http.MethodGet, "/exec/x/json", ""); got.status != http.StatusServiceUnavailable {
			t.Errorf("%s: GET /exec/x/json: got status %d, want 503", what, got.status)
		}
	}
}

func TestReplica_thatHasNotKnownAPrimaryYet_servesNoReads(t *testing.T) {
	r := open(t, "replica", nil, func(c *leaderproxy.Config) { c.Wait = 50 * time.Millisecond })
	r.do(t, http.MethodGet, "/containers/json", "").want(t, http.StatusServiceUnavailable, "none was elected")
}

func TestReplica_retriesWithTheNewPrimary_whenTheOldOneHangsBeforeReadingTheBody(t *testing.T) {
	silent := unresponsiveServer(t)
	r, primary := replicaAndPrimary(t, nil)
	r.set(false, silent)
	question, order := r.later(t, http.MethodGet, "/containers/json", ""), r.later(t, http.MethodPost, "/containers/create", "{}")
	select {
	case a := <-question:
		t.Fatalf("the GET request got the response %q from a primary that doesn't respond", a.body)
	case a := <-order:
		t.Fatalf("the POST request got the response %q from a primary that doesn't respond", a.body)
	case <-time.After(100 * time.Millisecond): // both have been sent
	}
	r.set(false, primary.addr)
	receive(t, "the response to the GET request", question).want(t, http.StatusAccepted, "by primary")
	receive(t, "the response to the POST request", order).want(t, http.StatusAccepted, "{} by primary")
}

func TestWaitForWrites_returnsWhenAllWritesAreDone(t *testing.T) {
	finish := make(chan struct{})
	p := open(t, "primary", func(_ *manager, _ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/quick" {
			<-finish
		}
	})
	p.set(true, p.addr)
	p.handler.WaitForWrites(t.Context())
	question, order := p.later(t, http.MethodGet, "/events", ""), p.later(t, http.MethodPost, "/containers/create", "{}")
	receive(t, "the first request", p.started)
	receive(t, "the second request", p.started)
	p.do(t, http.MethodPost, "/quick", "")
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if p.handler.WaitForWrites(short); short.Err() == nil {
		t.Error("WaitForWrites returned during a write")
	}
	quiet := make(chan struct{})
	go func() { p.handler.WaitForWrites(t.Context()); close(quiet) }()
	finish <- struct{}{}
	finish <- struct{}{}
	receive(t, "the end of the handler", quiet)
	receive(t, "the response", question)
	receive(t, "the response", order)
}

func TestReplica_reportsWhyThePrimaryIsUnreachable(t *testing.T) {
	dead := deadAddress(t)
	r := open(t, "replica", nil, func(c *leaderproxy.Config) { c.Wait = 50 * time.Millisecond })
	r.set(false, dead)
	r.do(t, http.MethodPost, "/containers/create", "{}").want(t, http.StatusServiceUnavailable,
		"Unable to reach primary cluster manager (", "connection refused", "): "+dead)
}

func TestReplica_stopsWaiting_whenTheClientDisconnects(t *testing.T) {
	r := open(t, "replica", nil, func(c *leaderproxy.Config) { c.Wait = time.Hour })
	ctx, cancel := context.WithCancel(t.Context())
	req := r.request(t, http.MethodGet, "/containers/json", "").WithContext(ctx)
	failed := make(chan error, 1)
	go func() {
		_, err := r.server.Client().Do(req)
		failed <- err
	}()
	time.AfterFunc(20*time.Millisecond, cancel)
	if receive(t, "the client's error", failed) == nil {
		t.Fatal("the request succeeded without a primary")
	}
	closed := make(chan struct{})
	go func() { r.server.Close(); close(closed) }()
	receive(t, "the end of the waiting handler", closed)
}

func TestReplica_retriesWithTheNewPrimary_whenTheOldOneIsDown(t *testing.T) {
	r, primary := replicaAndPrimary(t, nil)
	r.set(false, deadAddress(t))
	got := r.later(t, http.MethodPost, "/containers/create", "{}")
	select {
	case a := <-got:
		t.Fatalf("got the response %q without a primary", a.body)
	case <-time.After(50 * time.Millisecond):
	}
	r.set(false, primary.addr)
	receive(t, "the response", got).want(t, http.StatusAccepted, "{} by primary")
}

func TestReplica_neverRetriesWrites(t *testing.T) {
	r, primary := replicaAndPrimary(t, func(m *manager, w http.ResponseWriter, req *http.Request) {
		io.Copy(io.Discard, req.Body)
		panic(http.ErrAbortHandler) // as if it crashed after carrying the request out
	})
	for _, body := range []string{"", "{}"} {
		before := primary.served.Load()
		r.do(t, http.MethodPost, "/containers/create", body).want(t, http.StatusInternalServerError,
			"Unable to reach primary cluster manager (", "it is not known whether the request was carried out", "): "+primary.addr)
		if n := primary.served.Load() - before; n != 1 {
			t.Errorf("the write request %q was sent %d times, want 1", body, n)
		}
	}
}

func TestReplica_retriesReads_whenThePrimaryCrashes(t *testing.T) {
	r, primary := replicaAndPrimary(t, func(m *manager, w http.ResponseWriter, req *http.Request) {
		if m.served.Load() <= 2 {
			panic(http.ErrAbortHandler)
		}
		echo(m, w, req)
	})
	r.do(t, http.MethodGet, "/containers/json", "").want(t, http.StatusAccepted, "by primary")
	if primary.served.Load() < 3 {
		t.Error("the GET request was not retried")
	}
}

func TestReplica_retries_whenTheOtherManagerIsNotPrimaryYet(t *testing.T) {
	for _, body := range []string{"", "{}", strings.Repeat("x", 1<<20)} {
		r, primary := replicaAndPrimary(t, nil)
		third := open(t, "third", nil)
		third.set(true, third.addr)
		primary.set(false, third.addr) // it already knows the new primary
		got := r.later(t, http.MethodPost, "/containers/create", body)
		select {
		case a := <-got:
			t.Fatalf("got the response %d %.100q before the other manager became primary", a.status, a.body)
		case <-time.After(50 * time.Millisecond):
		}
		if third.served.Load() != 0 {
			t.Error("a manager forwarded a request that was already forwarded")
		}
		r.set(false, third.addr)
		receive(t, "the response", got).want(t, http.StatusAccepted, "create "+body+" by third")
	}
}

func TestReplica_neverForwardsTwice(t *testing.T) {
	a, b := open(t, "a", nil), open(t, "b", nil, func(c *leaderproxy.Config) { c.Wait = 100 * time.Millisecond })
	a.set(false, b.addr)
	b.set(false, a.addr)
	got := b.do(t, http.MethodPost, "/containers/x/start", "")
	got.want(t, http.StatusServiceUnavailable, "it is not the primary", a.addr)
	if got.header.Get("Skep-Not-Primary") != "" {
		t.Error("the response to the client has the internal header Skep-Not-Primary")
	}
	req := a.request(t, http.MethodGet, "/containers/json", "")
	req.Header.Set("Skep-Forwarded-By", "192.0.2.9:1")
	if got := a.send(t, req); got.header.Get("Skep-Not-Primary") == "" || got.status != http.StatusServiceUnavailable {
		t.Errorf("a request that was already forwarded: got %d %q, want 503 with the header Skep-Not-Primary", got.status, got.body)
	}
}

func TestReplica_forwardsNothing_afterItHasStopped(t *testing.T) {
	r, _ := replicaAndPrimary(t, nil)
	r.stop()
	r.do(t, http.MethodGet, "/containers/json", "").want(t, http.StatusServiceUnavailable, "this manager is stopping")
}
