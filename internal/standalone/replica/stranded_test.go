package replica

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/reschedule"
)

func TestStranded_isServedToReplicas(t *testing.T) {
	policy, err := placement.NewPolicy("spread", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	known := readOnlyStore{{ID: "c1", SwarmID: "s1", EngineID: "e1", EngineAddress: "192.0.2.1:2375", Lost: true}}
	c, err := multiengine.New(multiengine.Config{Policy: policy, RescheduleStore: known})
	if err != nil {
		t.Fatal(err)
	}
	elsewhere := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusTeapot) })
	primary := httptest.NewServer(serveStranded(c, elsewhere))
	defer primary.Close()
	transport := &http.Transport{DisableKeepAlives: true}
	address := strings.TrimPrefix(primary.URL, "http://")
	got, err := fetchStranded(t.Context(), transport, address)
	if err != nil || len(got) != 1 || got[0].ID != "c1" || !got[0].Lost {
		t.Errorf("fetchStranded: got %v, %v; want the lost container c1", got, err)
	}
	for _, other := range []struct{ method, path string }{{"POST", strandedPath}, {"GET", "/containers/json"}} {
		req, err := http.NewRequestWithContext(t.Context(), other.method, primary.URL+other.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusTeapot {
			t.Errorf("%s %s: got status %s from skep, want the response of the next handler", other.method, other.path, resp.Status)
		}
	}
}

func TestStranded_aPrimaryMayHaveALinkLocalAddress(t *testing.T) {
	const advertised = "[fe80::1%eth0]:2375"
	primary := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `[{"ID":"c1"}]`) }))
	defer primary.Close()
	dialled := ""
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		dialled = address
		return net.Dial("tcp", primary.Listener.Addr().String())
	}}
	if got, err := fetchStranded(t.Context(), transport, advertised); err != nil || len(got) != 1 || dialled != advertised {
		t.Errorf("fetchStranded(%q): dialed %q, got %v, %v; want one container", advertised, dialled, got, err)
	}
}

func TestStranded_rejectsInvalidResponses(t *testing.T) {
	for name, answer := range map[string]http.HandlerFunc{
		"refused":      func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no such page", http.StatusNotFound) },
		"no JSON":      func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") },
		"partly valid": func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `[{"ID":"c1"},{"ID":2}]`) },
		"too long":     func(w http.ResponseWriter, _ *http.Request) { endless(w) },
	} {
		t.Run(name, func(t *testing.T) {
			other := httptest.NewServer(answer)
			defer other.Close()
			got, err := fetchStranded(context.Background(), &http.Transport{DisableKeepAlives: true}, strings.TrimPrefix(other.URL, "http://"))
			if err == nil || got != nil {
				t.Errorf("an invalid response was accepted: got %v, %v", got, err)
			}
		})
	}
}

// endless writes until the connection is closed.
func endless(w io.Writer) {
	for spaces := []byte(strings.Repeat(" ", 1<<20)); ; {
		if _, err := w.Write(spaces); err != nil {
			return
		}
	}
}

// readOnlyStore is a store that keeps nothing.
type readOnlyStore []reschedule.ContainerRecord

func (l readOnlyStore) Load() ([]reschedule.ContainerRecord, error)            { return l, nil }
func (readOnlyStore) Apply([]reschedule.ContainerRecord, []string) (err error) { return nil }
