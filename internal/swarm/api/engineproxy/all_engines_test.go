package engineproxy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// fakeAllEngines is a fake for all engines of a swarm.
type fakeAllEngines struct{ http.HandlerFunc }

func (fakeAllEngines) Ready(context.Context)          {}
func (fakeAllEngines) Warnings() []string             { return []string{"n9 is missing"} }
func (fakeAllEngines) APIVersion() apiversion.Version { return apiversion.Version{Major: 1, Minor: 41} }

func TestAllEngines_handleRequestsOnManagers(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/info") {
			fmt.Fprint(w, `{"ID":"E","Name":"n1","Containers":1,"NCPU":2,"Driver":"overlay2"}`)
			return
		}
		fmt.Fprint(w, "here")
	}, fakeAllEngines{func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/info"):
			fmt.Fprint(w, `{"ID":"all","Containers":70,"NCPU":20,"Driver":"none"}`)
		case strings.HasSuffix(r.URL.Path, "/networks"):
			fmt.Fprint(w, `[{"Name":"n5/bridge","Id":"b5"},{"Name":"front","Id":"x","Labels":{"skep.network":"f"}}]`)
		default:
			fmt.Fprint(w, "everywhere")
		}
	}})
	if _, answer := s.call("GET", "/v1.41/containers/json", ""); answer != "here" {
		t.Errorf("without a swarm: got the response %q, want that of the local engine", answer)
	}
	s.initSwarm()
	for path, want := range map[string]string{
		"/v1.41/containers/json": "everywhere", "/exec/x/json": "everywhere", "/images/a/b/json": "everywhere", "/volumes": "everywhere",
		"/system/df": "everywhere", "/build": "here", "/auth": "here", "/plugins": "here",
	} {
		if _, answer := s.call("GET", path, ""); answer != want {
			t.Errorf("%s: got the response %q, want %q", path, answer, want)
		}
	}
	var info struct {
		ID, Driver       string
		Containers, NCPU int
		Warnings         []string
		Swarm            struct{ ControlAvailable bool }
	}
	_, answer := s.call("GET", "/info", "")
	if err := json.Unmarshal([]byte(answer), &info); err != nil || info.ID != "E" || info.Driver != "overlay2" || info.Containers != 70 || info.NCPU != 20 ||
		!info.Swarm.ControlAvailable || !strings.Contains(strings.Join(info.Warnings, ""), "WARNING: n9 is missing") {
		t.Errorf("%v: %s", err, answer)
	}
	if _, answer := s.call("GET", "/networks", ""); !strings.Contains(answer, "n5/bridge") || strings.Contains(answer, `"x"`) || !strings.Contains(answer, "ingress") {
		t.Errorf("GET /networks: got %s", answer)
	}
}

// An aborted response must not look complete.
func TestAllEngines_abortTruncatedResponse(t *testing.T) {
	s := open(t, engine, fakeAllEngines{func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Containers":1`)
		panic(http.ErrAbortHandler)
	}})
	s.initSwarm()
	if status, answer := s.call("GET", "/info", ""); status != http.StatusInternalServerError {
		t.Errorf("%d %s", status, answer)
	}
}

// Managers have the access to a node's engine that the node's daemon grants.
func TestManagerHandler_limitsAccess(t *testing.T) {
	var asked []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.Method+" "+r.RequestURI)
		_, _ = io.Copy(w, r.Body)
	}))
	defer server.Close()
	f, err := engineproxy.New(engineproxy.Config{Engine: "tcp://" + server.Listener.Addr().String(), Node: swarmtest.New(t), Options: dockerapi.Options{}})
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		access       engineproxy.Access
		method, path string
		allowed      bool
	}{
		{engineproxy.Full, "POST", "/v1.41/containers/create", true},
		{engineproxy.Full, "GET", "/containers/a/json?size=1", true},
		{engineproxy.Full, "POST", "/v1.41/swarm/leave?force=1", false},
		{engineproxy.Full, "GET", "/plugins", false},
		{engineproxy.Full, "POST", "/session", false},
		{engineproxy.Full, "POST", "/containers/../swarm/leave", false},
		{engineproxy.Full, "POST", "/containers/%2e%2e/swarm/leave", false},
		{engineproxy.Full, "POST", "//swarm/leave", false},
		{engineproxy.Read, "GET", "/containers/a/logs", true},
		{engineproxy.Read, "HEAD", "/containers/a/archive?path=/", true},
		{engineproxy.Read, "GET", "/containers/a/attach/ws", false},
		{engineproxy.Read, "POST", "/containers/a/exec", false},
		{engineproxy.Read, "DELETE", "/containers/a", false},
		{engineproxy.None, "GET", "/_ping", false},
	} {
		asked = nil
		w := httptest.NewRecorder()
		f.ManagerHandler(tc.access).ServeHTTP(w, httptest.NewRequest(tc.method, tc.path, nil))
		if allowed := w.Code == http.StatusOK; allowed != tc.allowed || (len(asked) == 1) != tc.allowed {
			t.Errorf("%s access, %s %s: got %d %s, engine requests %v; want allowed = %v", tc.access, tc.method, tc.path, w.Code, w.Body, asked, tc.allowed)
		}
		if !tc.allowed && !strings.Contains(w.Body.String(), "--engine-api") {
			t.Errorf("the error doesn't mention --engine-api: %s", w.Body)
		}
	}
	for path, want := range map[string]int{"/containers/a/exec": 200, "/skep/volume-data/db/export": 403} {
		w := httptest.NewRecorder()
		f.OwnManagerHandler(engineproxy.Read).ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, http.NoBody))
		if w.Code != want {
			t.Errorf("POST %s of the node's own manager: got %d %s, want %d", path, w.Code, w.Body, want)
		}
	}
}
