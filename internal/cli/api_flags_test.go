package cli_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/testing/certtest"
)

// fakeAPI records the requests that it receives.
type fakeAPI struct {
	*httptest.Server
	mu       sync.Mutex
	bodies   string
	requests []string // guarded by mu
}

// newFakeAPI returns a server that is not started yet, and clears the variables that would name another API.
func newFakeAPI(t *testing.T, answer http.HandlerFunc) *fakeAPI {
	for _, name := range []string{"HOST", "CONTEXT", "TLS", "TLS_VERIFY", "CERT_PATH"} {
		t.Setenv("DOCKER_"+name, "")
	}
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	f := &fakeAPI{}
	f.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		f.mu.Lock()
		f.bodies += string(body)
		f.requests = append(f.requests, r.Method+" "+r.URL.RequestURI())
		f.mu.Unlock()
		answer(w, r)
	}))
	f.Config.ErrorLog = log.New(io.Discard, "", 0)
	t.Cleanup(f.Close)
	return f
}

func (f *fakeAPI) receivedBodies() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.bodies
}

func (f *fakeAPI) received() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.requests)
}

func (f *fakeAPI) host() string { return "tcp://" + f.Listener.Addr().String() }

func TestCommands_useTLSIfTheEnvironmentAsksForIt(t *testing.T) {
	files := certtest.NewAuthority(t, "test").Files("user")
	pair, err := tls.LoadX509KeyPair(filepath.Join(files, "cert.pem"), filepath.Join(files, "key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	verify := map[string]string{"DOCKER_TLS_VERIFY": "1", "DOCKER_CONFIG": files}
	pathOnly := map[string]string{"DOCKER_CERT_PATH": files}
	for _, tc := range []struct {
		line string
		env  map[string]string
	}{
		{"image copy -H HOST shop:7", verify},
		{"image copy -H HOST shop:7", pathOnly},
		{"net doctor -H HOST", verify},
		{"net doctor -H HOST", pathOnly},
		{"takeover --dry-run -H HOST --engine HOST", verify},
		{"takeover --tasks --dry-run -H HOST --engine HOST", verify},
	} {
		t.Run(tc.line, func(t *testing.T) {
			api := newFakeAPI(t, http.NotFound)
			api.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
			api.StartTLS()
			for name, value := range tc.env {
				t.Setenv(name, value)
			}
			_, _, errs := skep(strings.ReplaceAll(tc.line, "HOST", api.host()))
			if len(api.received()) == 0 {
				t.Errorf("with %v, no request has arrived over TLS: %s", tc.env, errs)
			}
		})
	}
}

func TestNetDoctor_callsNoNetworkOKThatItHasNotCompared(t *testing.T) {
	api := newFakeAPI(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"NotCompared":true,"Networks":[{"Name":"shop"}],"Problems":["no manager"]}`)
	})
	api.Start()
	if code, out, _ := skep("net doctor -H " + api.host()); code != 1 || !strings.Contains(out, "not compared") {
		t.Errorf("status %d, output:\n%s", code, out)
	}
}
