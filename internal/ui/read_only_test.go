package ui

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/coder/websocket"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
)

// session is a browser that is admitted to a page. The Docker API behind it has one running container.
type session struct {
	t       *testing.T
	browser *http.Client
	origin  string
	root    string

	mu      sync.Mutex
	changes []string // requests to the API that are no reads; guarded by mu
}

func newSession(t *testing.T, readOnly bool) *session {
	s := &session{t: t}
	docker := httptest.NewServer(http.HandlerFunc(s.serveAPI))
	t.Cleanup(docker.Close)
	api, err := client.New(client.WithHost("tcp://" + docker.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	logger := slog.New(slog.DiscardHandler)
	server, err := Listen(Config{API: skepclient.New(api), Address: "127.0.0.1:0", ReadOnly: readOnly, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(t.Context()) })
	t.Cleanup(running.Wait)

	jar, _ := cookiejar.New(nil)
	s.browser = &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}
	s.origin, s.root = "http://"+server.listener.Addr().String(), server.guard.Root()
	resp, err := s.browser.Get(server.Link())
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return s
}

func (s *session) serveAPI(w http.ResponseWriter, r *http.Request) {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	if !reads || r.Header.Get("Upgrade") != "" && r.URL.Path != "/_ping" { // a ping asks only for heartbeats
		s.mu.Lock()
		s.changes = append(s.changes, r.Method+" "+r.URL.Path)
		s.mu.Unlock()
	}
	if !strings.HasSuffix(r.URL.Path, "/containers/x/json") {
		http.NotFound(w, r)
		return
	}
	_, _ = io.WriteString(w, `{"Id":"x","Name":"/x","State":{"Running":true},"Config":{},"HostConfig":{}}`)
}

// send returns the page for a request, or nothing if the answer is a stream.
func (s *session) send(method, path string, form url.Values) []byte {
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.origin+s.root+path, strings.NewReader(form.Encode()))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header = http.Header{"Origin": {s.origin}, "Content-Type": {"application/x-www-form-urlencoded"}}
	resp, err := s.browser.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") {
		return nil
	}
	page, _ := io.ReadAll(resp.Body)
	return page
}

// use opens a path as a page, sends its form with each method, and connects to it as a terminal does.
func (s *session) use(path string) {
	form := url.Values{}
	if state := regexp.MustCompile(`name="state" value="([^"]*)"`).FindSubmatch(s.send("GET", path, nil)); state != nil {
		form.Set("state", string(state[1]))
	}
	for _, method := range []string{"HEAD", "POST", "PUT", "DELETE"} {
		s.send(method, path, form)
	}
	if strings.HasPrefix(path, "/live") {
		return // the handshake would wait for the end of the stream
	}
	options := &websocket.DialOptions{HTTPClient: s.browser, HTTPHeader: http.Header{"Origin": {s.origin}}}
	if conn, _, err := websocket.Dial(s.t.Context(), s.origin+s.root+path, options); err == nil {
		_, _, _ = conn.Read(s.t.Context()) // the shell has started or failed
		_ = conn.CloseNow()
	}
}

// allPaths returns a path for each route and each action, for the object x. It finds them in the source, because a
// ServeMux cannot list its routes.
func allPaths(t *testing.T) (paths []string) {
	route := regexp.MustCompile(`mux\.Handle(?:Func)?\("(?:[A-Z]+ )?(/[^,]*)",`)
	action := regexp.MustCompile(`(?m)^\t\t"(\w+) (\w+)": +\w+,$`)
	files, _ := filepath.Glob("*/*.go")
	for _, file := range append(files, "parts.go") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, found := range route.FindAllStringSubmatch(string(source), -1) {
			path := regexp.MustCompile(`\{[^}]*\}`).ReplaceAllString(found[1], "x")
			for _, kind := range []string{"stack", "service", "task", "container"} {
				paths = append(paths, strings.ReplaceAll(path, `"+kind+"`, kind))
			}
		}
		for _, found := range action.FindAllStringSubmatch(string(source), -1) {
			paths = append(paths, "/actions/"+found[1]+"/x/"+found[2])
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func TestReadOnly_changesNothingOnAnyRoute(t *testing.T) {
	changesOf := func(readOnly bool) string {
		s := newSession(t, readOnly)
		for _, path := range allPaths(t) {
			s.use(path)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		return strings.Join(s.changes, "\n")
	}
	if changes := changesOf(true); changes != "" {
		t.Errorf("with --read-only, Docker has received:\n%s", changes)
	}
	changes := changesOf(false)
	if !strings.Contains(changes, "/containers/x/stop") || !strings.Contains(changes, "/containers/x/exec") {
		t.Errorf("the test does not reach actions and terminals. Without --read-only, Docker has received:\n%s", changes)
	}
}

func TestPages_linkOnlyBelowTheSecretPath(t *testing.T) {
	s := newSession(t, false)
	address := regexp.MustCompile(`(?:href|src|action|data-live|data-stream|data-connect)="([^#][^"]*)"`)
	for _, path := range allPaths(t) {
		for _, found := range address.FindAllSubmatch(s.send("GET", path, nil), -1) {
			rest, ok := bytes.CutPrefix(found[1], []byte(s.root+"/"))
			if !ok || bytes.Contains(rest, []byte(s.root[1:])) {
				t.Errorf("%s has the link %s", path, found[1])
			}
		}
	}
	// Most links are on pages of objects that this API does not have.
	templates, _ := filepath.Glob("pages/templates/*.html")
	for _, file := range templates {
		source, _ := os.ReadFile(file)
		for _, found := range address.FindAllSubmatch(source, -1) {
			if !bytes.HasPrefix(found[1], []byte("{{root}}")) {
				t.Errorf("%s has the link %s", file, found[1])
			}
		}
	}
}
