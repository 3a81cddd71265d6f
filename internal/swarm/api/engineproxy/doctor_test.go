package engineproxy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

func TestDoctor_givesUsersTheReportAndManagersOnlyTheFacts(t *testing.T) {
	n := newManagedNode(t, engineproxy.Config{Doctor: engineproxy.Doctor{
		Report: func(context.Context, bool) any { return "examined" },
		Facts:  func(context.Context, bool) any { return "examined" },
	}})
	for caller, c := range map[string]struct {
		handler http.Handler
		path    string // the only one that is served
	}{
		"a user":                     {n, doctorreport.Path},
		"a manager with full access": {n.ManagerHandler(engineproxy.Full), doctor.FactsPath},
		"a manager with read access": {n.ManagerHandler(engineproxy.Read), doctor.FactsPath},
		"a manager without access":   {n.ManagerHandler(engineproxy.None), ""},
	} {
		for _, path := range []string{doctorreport.Path, doctor.FactsPath, doctor.FactsPath + "/.."} {
			for _, method := range []string{"GET", "POST", "DELETE"} {
				for _, version := range []string{"", "/v1.41"} {
					w := httptest.NewRecorder()
					c.handler.ServeHTTP(w, httptest.NewRequest(method, version+path, nil))
					want := path == c.path && method == "GET"
					if strings.Contains(w.Body.String(), "examined") != want {
						t.Errorf("%s %s of %s: %d %s", method, version+path, caller, w.Code, w.Body)
					}
				}
			}
		}
	}
}

func TestInfo_marksEachWarningOfTheNodeOnce(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close") // so that no connection outlasts the server
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	proxy, err := engineproxy.New(engineproxy.Config{
		Engine: "tcp://" + server.Listener.Addr().String(), Node: swarmtest.New(t),
		Doctor: engineproxy.Doctor{Warnings: func() []string { return []string{"A fault.", "Another fault."} }},
	})
	if err != nil {
		t.Fatal(err)
	}
	create := httptest.NewRequest("POST", "/swarm/init", strings.NewReader("{}"))
	create.Header.Set("Content-Type", "application/json")
	proxy.ServeHTTP(httptest.NewRecorder(), create)
	for _, engine := range []string{"runs", "has stopped"} {
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, httptest.NewRequest("GET", "/info", nil))
		var info struct{ Warnings []string }
		err := json.Unmarshal(w.Body.Bytes(), &info)
		got := slices.DeleteFunc(info.Warnings, func(text string) bool { return !strings.HasSuffix(text, " fault.") })
		if err != nil || !slices.Equal(got, []string{"WARNING: A fault.", "WARNING: Another fault."}) {
			t.Errorf("while the engine %s: %s", engine, w.Body)
		}
		server.Close()
	}
}
