package engine_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
)

// healthy runs an engine on a fake and waits until it is healthy.
func healthy(t testing.TB, f *fake, change ...func(*engine.Config)) (*engine.Engine, *recorder) {
	t.Helper()
	e, o := start(t, f, change...)
	o.until(t, "the engine is healthy", func() bool { return e.State() == engine.Healthy })
	return e, o
}

func TestVersion_isClampedToTheEnginesRange(t *testing.T) {
	v := func(s string) apiversion.Version {
		parsed, err := apiversion.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		return parsed
	}
	for _, tc := range []struct {
		name, low, high, want string
		asked                 apiversion.Version
	}{
		{"no version requested", "1.24", "1.41", "1.41", apiversion.Version{}},
		{"no version requested from an engine newer than skep", "1.24", "1.99", "1.51", apiversion.Version{}},
		{"the newest of both", "1.44", "1.56", "1.56", v("1.56")},
		{"supported by both", "1.24", "1.41", "1.30", v("1.30")},
		{"a client newer than the engine", "1.24", "1.41", "1.41", v("1.51")},
		{"a client older than the engine", "1.40", "1.51", "1.40", v("1.30")},
		{"an engine whose oldest is newer than skep", "1.60", "1.70", "1.60", v("1.41")},
		{"an engine without a minimum version", "", "1.41", "1.24", v("1.24")},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := newFake(t)
			f.SetAPI(tc.low, tc.high)
			got := make(chan string, 1)
			e, _ := healthy(t, f)
			f.SetAPI("1.0", "1.99")
			f.Handle("GET", "/x", func(_ http.ResponseWriter, r *http.Request) { got <- r.RequestURI })
			if err := e.Call(t.Context(), engine.Request{Method: "GET", Path: "/x", Version: tc.asked}, nil, nil); err != nil {
				t.Fatal(err)
			}
			if path := <-got; path != "/v"+tc.want+"/x" {
				t.Errorf("got the path %s, want /v%s/x", path, tc.want)
			}
		})
	}
}

func TestVersion_isLoweredOnlyIfTheRequestLosesNothing(t *testing.T) {
	f := newFake(t)
	f.SetAPI("1.24", "1.48")
	e, _ := healthy(t, f)
	for _, tc := range []struct {
		minor                  int
		request, body, refusal string
	}{
		{56, "POST /containers/create", `{"HostConfig":{"Umask":null,"Annotations":{"a":"b"}}}`, ""},
		{56, "POST /containers/create", `{"hostconfig":{"umask":0}}`, "Umask needs API 1.56"},
		{55, "POST /containers/create", `{"HostConfig":{"Umask":0}}`, ""},
		{56, "POST /containers/a/update", `{"Memory":1,"BlkioDeviceReadBps":null}`, ""},
		{56, "POST /containers/a/update", `{"BlkioDeviceReadBps":[]}`, "needs API 1.55"},
		{56, "POST /networks/a/connect", `{"EndpointConfig":{"MacAddress":"02:00:00:00:00:01"}}`, "needs API 1.54"},
		{56, "POST /images/load?platform=a", "an archive", ""},
		{56, "POST /images/load?platform=a&platform=b", "an archive", "more than one platform needs API 1.52"},
		{56, "GET /images/get?platform=a&platform=b", "", "more than one platform needs API 1.52"},
		{51, "DELETE /images/a/b?platforms=a", "", "the parameter platforms needs API 1.50"},
		{56, "GET /images/a/b/attestations", "", "needs API 1.55"},
		{51, "GET /system/df", "", ""},
		{52, "GET /system/df", "", "has only 1.48"},
		{56, "GET /containers/a/json", "", "the format of this answer needs API 1.52"},
		{56, "GET /containers/json", "", ""},
	} {
		method, target, _ := strings.Cut(tc.request, " ")
		u, err := url.Parse(target)
		if err != nil {
			t.Fatal(err)
		}
		f.Handle(method, u.Path, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
		var echo []byte
		err = e.Call(t.Context(), engine.Request{
			Method: method, Path: u.Path, Query: u.Query(), Version: apiversion.Version{Major: 1, Minor: tc.minor},
			Body: strings.NewReader(tc.body), Length: int64(len(tc.body)),
		}, nil, &echo)
		switch {
		case tc.refusal == "" && (err != nil || string(echo) != tc.body):
			t.Errorf("%v: the engine has got %q: %v", tc, echo, err)
		case tc.refusal != "" && (!errors.Is(err, engine.ErrTooOld) || !strings.Contains(err.Error(), tc.refusal)):
			t.Errorf("%v: got %v", tc, err)
		}
	}
}

func TestDo_forwardsRequestAndResponseUnchanged(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	f.Handle("POST", "/build", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Later", "kept")
		w.WriteHeader(418)
		fmt.Fprintf(w, "%s %s %v %q %s", r.URL.Query().Get("t"), r.Header.Get("X-Registry-Auth"), r.TransferEncoding, body, r.Host)
	})
	for _, tc := range []struct {
		name   string
		length int64
		want   string
	}{
		{"of known length", 4, `a b/c secret [] "data" engine`},
		{"of unknown length", -1, `a b/c secret [chunked] "data" engine`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			header := http.Header{"X-Registry-Auth": {"secret"}}
			resp, err := e.Do(t.Context(), engine.Request{
				Method: "POST", Path: "/build", Query: url.Values{"t": {"a b/c"}}, Header: header,
				Body: io.MultiReader(strings.NewReader("da"), strings.NewReader("ta")), Length: tc.length,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != 418 || resp.Header.Get("X-Later") != "kept" || string(body) != tc.want {
				t.Errorf("%d %s %v", resp.StatusCode, body, err)
			}
		})
	}
}

func TestDo_keepsSpecialCharactersInPaths(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	for _, path := range []string{"/containers/a b/json", "/containers/a?x=1#y/json", "/images/reg:5000/a@sha256:0/json", "/containers/%2e%2e/json"} {
		var got string
		f.Handle("GET", "/{path:.*}", func(_ http.ResponseWriter, r *http.Request) {
			u, _ := url.ParseRequestURI(r.RequestURI)
			got = u.Path
		})
		if err := e.Call(t.Context(), engine.Request{Method: "GET", Path: path}, nil, nil); err != nil || got != "/v1.44"+path {
			t.Errorf("the path %q arrived as %q (%v)", path, got, err)
		}
	}
	if err := e.Call(t.Context(), engine.Request{Method: "G T", Path: "/x"}, nil, nil); err == nil {
		t.Error("a request with a space in its method was sent")
	}
}

func TestDo_returnsTheCallersCancellation(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	arrived, ended := make(chan struct{}), make(chan struct{})
	f.Handle("GET", "/slow", func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
		close(ended)
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-arrived; cancel() }()
	err := e.Call(ctx, engine.Request{Method: "GET", Path: "/slow"}, nil, nil)
	if !errors.Is(err, context.Canceled) || errdefs.IsUnavailable(err) {
		t.Errorf("error %v", err)
	}
	<-ended // the engine's request is cancelled
	if s := e.Status(); s.State != engine.Healthy {
		t.Errorf("%+v", s)
	}
}

func TestCall_errors(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	for _, tc := range []struct {
		name   string
		status int
		body   string
		want   string
		is     func(error) bool
	}{
		{"not found", 404, `{"message":"No such container: x"}`, "No such container: x", errdefs.IsNotFound},
		{"bad request", 400, `{"message":"bad"}`, "bad", errdefs.IsInvalidArgument},
		{"conflict", 409, `{"message":"Conflict <&>"}`, "Conflict <&>", errdefs.IsConflict},
		{"unauthorized", 401, `{"message":"who"}`, "who", errdefs.IsUnauthorized},
		{"forbidden", 403, `{"message":"no"}`, "no", errdefs.IsPermissionDenied},
		{"internal", 500, `{"message":"oops"}`, "oops", errdefs.IsInternal},
		{"not implemented", 501, `{"message":"never"}`, "never", errdefs.IsNotImplemented},
		{"unavailable", 503, `{"message":"later"}`, "later", errdefs.IsUnavailable},
		{"text", 500, "  plain\n", "plain", errdefs.IsInternal},
		{"other JSON", 500, `{"error":"x"}`, `{"error":"x"}`, errdefs.IsInternal},
		{"nothing", 404, "", "engine answered 404 Not Found without a reason", errdefs.IsNotFound},
		{"a status without a kind", 418, `{"message":"tea"}`, "tea", func(err error) bool { return !errdefs.IsNotFound(err) }},
		{"a very long one", 500, strings.Repeat("x", 1<<20), strings.Repeat("x", 64<<10), errdefs.IsInternal},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f.Handle("GET", "/x", func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(tc.status)
				_, _ = io.WriteString(w, tc.body)
			})
			err := e.Call(t.Context(), engine.Request{Method: "GET", Path: "/x"}, nil, nil)
			var status *engine.StatusError
			if !errors.As(err, &status) || status.Status != tc.status || err.Error() != tc.want || !tc.is(err) {
				t.Errorf("%#v: %.100v", status, err)
			}
		})
	}
}

func TestCall_decodes(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	f.Handle("POST", "/x", func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Content-Type"); got != "application/json" {
			t.Errorf("content type %q", got)
		}
		_, _ = io.Copy(w, r.Body)
	})
	post := engine.Request{Method: "POST", Path: "/x", Header: http.Header{"X": {"y"}}}
	var out struct{ A int }
	if err := e.Call(t.Context(), post, map[string]int{"A": 5}, &out); err != nil || out.A != 5 {
		t.Errorf("%v, %v", out, err)
	}
	if post.Header.Get("Content-Type") != "" {
		t.Error("Call changed the headers of its argument")
	}
	var raw []byte
	if err := e.Call(t.Context(), post, json.RawMessage(`{"b": 1}`), &raw); err != nil || !bytes.Contains(raw, []byte(`"b"`)) {
		t.Errorf("%s, %v", raw, err)
	}
	if err := e.Call(t.Context(), post, "text", &out); err == nil || !strings.Contains(err.Error(), "engine n1: answer to POST /x") {
		t.Error(err)
	}
	if err := e.Call(t.Context(), post, func() {}, &out); err == nil || !strings.Contains(err.Error(), "encode request") {
		t.Error(err)
	}
}

func TestCall_failsForATruncatedResponse(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	f.Handle("GET", "/x", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		_, _ = io.WriteString(w, "half")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	err := e.Call(t.Context(), engine.Request{Method: "GET", Path: "/x"}, nil, nil)
	var unreachable *engine.UnreachableError
	if !errors.As(err, &unreachable) || !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "engine n1 (10.0.0.1:2375) cannot be reached: read answer to GET /x") {
		t.Error(err)
	}
}

func TestHijack(t *testing.T) {
	raw := func(head string) func(*testing.T, http.ResponseWriter) {
		return func(t *testing.T, w http.ResponseWriter) {
			conn, rw, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, head+"early ")
			line, _ := rw.ReadString('\n')
			fmt.Fprint(conn, "echo "+line)
		}
	}
	for _, tc := range []struct {
		name     string
		answer   func(*testing.T, http.ResponseWriter)
		upgraded bool
		want     string
	}{
		{"101", raw("HTTP/1.1 101 UPGRADED\r\nContent-Type: application/vnd.docker.raw-stream\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"), true, "early echo hello\n"},
		{"200, as for old clients", raw("HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"), true, "early echo hello\n"},
		{"200 with a body of its own", func(_ *testing.T, w http.ResponseWriter) {
			w.Header().Set("Content-Type", "application/vnd.docker.raw-stream")
			fmt.Fprint(w, "body")
		}, false, "body"},
		{"200 of another type", func(_ *testing.T, w http.ResponseWriter) { fmt.Fprint(w, "body") }, false, "body"},
		{"an error", func(_ *testing.T, w http.ResponseWriter) { http.Error(w, "no", http.StatusConflict) }, false, "no\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := newFake(t)
			e, _ := healthy(t, f)
			f.Handle("POST", "/containers/c1/attach", func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Upgrade") != "tcp" || r.Header.Get("Connection") != "Upgrade" {
					t.Errorf("headers %v", r.Header)
				}
				tc.answer(t, w)
			})
			h, err := e.Hijack(t.Context(), engine.Request{
				Method: "POST", Path: "/containers/c1/attach", Header: http.Header{"Upgrade": {"tcp"}, "Connection": {"Upgrade"}},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer h.Conn.Close()
			if h.Upgraded != tc.upgraded {
				t.Fatalf("upgraded: %t, %v", h.Upgraded, h.Response)
			}
			from := io.Reader(h.Response.Body)
			if h.Upgraded {
				from = h.Reader
				fmt.Fprint(h.Conn, "hello\n")
			}
			if got, err := io.ReadAll(from); string(got) != tc.want || err != nil {
				t.Errorf("%q, %v", got, err)
			}
		})
	}
}

func TestHijack_contextDoesNotCloseTheStream(t *testing.T) {
	f := newFake(t)
	e, _ := healthy(t, f)
	f.Handle("POST", "/exec/x/start", func(w http.ResponseWriter, _ *http.Request) {
		conn, rw, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\n\r\n")
		line, _ := rw.ReadString('\n')
		fmt.Fprint(conn, line)
	})
	ctx, cancel := context.WithCancel(t.Context())
	h, err := e.Hijack(ctx, engine.Request{Method: "POST", Path: "/exec/x/start"})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Conn.Close()
	cancel()
	fmt.Fprint(h.Conn, "still here\n")
	if got, err := h.Reader.ReadString('\n'); got != "still here\n" {
		t.Errorf("%q, %v", got, err)
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := e.Hijack(canceled, engine.Request{Method: "POST", Path: "/exec/x/start"}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// Many requests, refreshes and events at once, while connections break: it is
// for the race detector.
func TestEngine_supportsConcurrentRequests(t *testing.T) {
	f := newFake(t)
	for i := range 20 {
		f.put(fakeContainer{ID: fmt.Sprint("c", i)})
	}
	e, o := healthy(t, f)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for j := range 30 {
				id := fmt.Sprint("c", (i+j)%20)
				f.put(fakeContainer{ID: id, Memory: int64(j)})
				f.emit("update", id)
				_ = e.RefreshContainer(t.Context(), id)
				_ = e.RefreshAll(t.Context())
				_, _, _, _ = e.Containers(), e.Status(), e.Images(), e.Health()
				if j == 15 {
					f.Cut()
				}
				if i == 0 && j%10 == 0 {
					e.SetMaintenance(j%20 == 0)
				}
			}
		})
	}
	wg.Wait()
	e.SetMaintenance(false)
	f.put(fakeContainer{ID: "last"})
	o.until(t, "the engine is healthy with the container last", func() bool {
		if f.Listeners() > 0 {
			f.emit("create", "last")
		}
		return e.State() == engine.Healthy && e.Container("last") != nil
	})
}

func TestNew_errors(t *testing.T) {
	o := newRecorder()
	for _, tc := range []struct {
		name string
		cfg  engine.Config
		want string
	}{
		{"no address", engine.Config{Observer: o}, `engine address ""`},
		{"no observer", engine.Config{Address: "a:1"}, "engine needs an observer"},
		{"most below least", engine.Config{Address: "a:1", Observer: o, RefreshMin: 2, RefreshMax: 1}, "max refresh interval cannot be less than min refresh interval"},
	} {
		if _, err := engine.New(tc.cfg); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}
