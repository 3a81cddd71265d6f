package engineproxy_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/node"
)

// The fake swarm has an engine with API 1.41; this node's own engine supports 1.44 to
// 1.54.
func TestVersion_managerAdvertisesCommonVersion(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.54")
		if strings.HasSuffix(r.URL.Path, "/version") {
			fmt.Fprint(w, `{"Components":[{"Name":"Engine","Details":{"ApiVersion":"1.54","Os":"linux"}},{"Name":"runc"}],"ApiVersion":"1.54","MinAPIVersion":"1.44"}`)
			return
		}
		fmt.Fprint(w, r.RequestURI)
	}, fakeAllEngines{http.NotFound})
	check := func(when, advertised string, paths map[string]string) {
		t.Helper()
		if got := s.do("HEAD", "/_ping", nil).Header.Get("Api-Version"); got != advertised {
			t.Errorf("%s: got the API version %s, want %s", when, got, advertised)
		}
		if _, got := s.call("GET", "/version", ""); strings.Count(got, `"ApiVersion":"`+advertised+`"`) != 2 || !strings.Contains(got, `{"Name":"runc"},{"Name":"skep",`) {
			t.Errorf("%s: got the version %s", when, got)
		}
		for path, want := range paths {
			if _, got := s.call("GET", path, ""); got != want {
				t.Errorf("%s, the engine gets %s of %s", when, got, path)
			}
		}
	}
	check("off managers", "1.54", map[string]string{"/v1.41/auth": "/v1.41/auth", "/v1.54/auth": "/v1.54/auth"})
	s.initSwarm()
	check("on a manager", "1.41", map[string]string{
		"/v1.41/auth?a=%2F": "/v1.44/auth?a=%2F", "/v1.51/auth": "/v1.51/auth", "/v1.54/a%2Fb": "/v1.54/a%2Fb",
		"/auth": "/auth",
	})
	s.wants("GET", "/v1.10/info", "", 400, "is too old")
	for _, path := range []string{"/v9.99/info", "/v1.57/containers/json", "/v1.99/services", "/v1.99/_ping"} {
		s.wants("GET", path, "", 400, "is too new. Maximum supported API version is 1.56")
	}
}

func TestOnlyAllEngines_refusesRequestsUnlessTheNodeIsAManager(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "one") }))
	defer server.Close()
	all := fakeAllEngines{func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "all") }}
	s := openConfig(t, engineproxy.Config{
		Engine: "tcp://" + server.Listener.Addr().String(), SwarmEngine: all, OnlyAllEngines: true,
	})
	s.wants("GET", "/_ping", "", 200, "")
	s.wants("GET", "/containers/json", "", 503, "only while this node is a swarm manager")
	s.wants("POST", "/swarm/init", "{}", 503, "only while this node is a swarm manager")
	if _, err := s.node.Init(t.Context(), node.InitRequest{}); err != nil {
		t.Fatal(err)
	}
	s.wants("GET", "/containers/json", "", 200, "all")
}
