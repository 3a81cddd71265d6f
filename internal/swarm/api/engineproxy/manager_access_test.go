package engineproxy_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/daemon"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/api/historyapi"
	"github.com/skep/skep/internal/swarm/api/logapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// request is a method and a path.
type request struct{ method, path string }

// allRoutes returns a request for each route of skep, and for those that only engines have. Objects are named x.
func allRoutes() []request {
	all := []request{
		{"GET", "/skep/networks"}, {"POST", "/skep/networks"},
		{"POST", "/plugins/pull"}, {"POST", "/plugins/x/enable"}, {"GET", "/debug/pprof/profile"},
		{"GET", "/future"}, {"POST", "/future"}, {"PATCH", "/containers/x"},
	}
	variable := regexp.MustCompile(`\{[^}]*\}`)
	for _, router := range append(daemon.ManageRouters(&multiengine.Cluster{}), swarmapi.New(nil, nil), logapi.Router{}, historyapi.Router{}) {
		for _, route := range router.Routes() {
			r := request{route.Method, variable.ReplaceAllString(route.Path, "x")}
			if !slices.Contains(all, r) {
				all = append(all, r)
			}
		}
	}
	return all
}

// managedNode is a node that counts what reaches its engine and its networks.
type managedNode struct {
	*engineproxy.Proxy
	reached, mended atomic.Int32
}

func newManagedNode(t *testing.T, cfg engineproxy.Config) *managedNode {
	n := &managedNode{}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { n.reached.Add(1) }))
	t.Cleanup(server.Close)
	cfg.Engine, cfg.Node = "tcp://"+server.Listener.Addr().String(), swarmtest.New(t)
	cfg.Doctor.Examine = func(_ context.Context, mend bool) any {
		n.reached.Add(1)
		if mend {
			n.mended.Add(1)
		}
		return struct{}{}
	}
	cfg.Volumes = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n.reached.Add(1)
		w.WriteHeader(http.StatusAccepted)
	})
	var err error
	if n.Proxy, err = engineproxy.New(cfg); err != nil {
		t.Fatal(err)
	}
	return n
}

// passes reports whether a manager's request has any effect. It must be refused with status 403 otherwise.
func (n *managedNode) passes(t *testing.T, access engineproxy.Access, r *http.Request) bool {
	t.Helper()
	before, w := n.reached.Load(), httptest.NewRecorder()
	n.ManagerHandler(access).ServeHTTP(w, r)
	passed := n.reached.Load() > before
	if passed == (w.Code == http.StatusForbidden) {
		t.Errorf("%s %s: status %d, passed = %v", r.Method, r.URL, w.Code, passed)
	}
	return passed
}

func TestManagerHandler_keepsTheLimitsOfReadAndNoneOnEveryRoute(t *testing.T) {
	readable := strings.Fields(`/_ping /version /info /events /system/df /skep/networks /exec/x/json
		/containers/json /containers/x/json /containers/x/logs /containers/x/stats /containers/x/top
		/containers/x/changes /containers/x/export /containers/x/archive /containers/x/checkpoints
		/images/json /images/get /images/search /images/x/json /images/x/get /images/x/history /images/x/attestations /distribution/x/json`)
	n := newManagedNode(t, engineproxy.Config{})
	for _, route := range allRoutes() {
		listed := strings.HasPrefix(route.path, "/networks") || strings.HasPrefix(route.path, "/volumes")
		listed = listed && route.path != "/networks/" || slices.Contains(readable, route.path)
		for _, method := range []string{"GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS"} {
			for _, version := range []string{"", "/v1.41"} {
				r := httptest.NewRequest(method, version+route.path, nil)
				want := listed && (method == "GET" || method == "HEAD")
				if got := n.passes(t, engineproxy.Read, r); got != want {
					t.Errorf("read access, %s %s: passed = %v", method, r.URL, got)
				}
				if n.passes(t, engineproxy.None, r) {
					t.Errorf("no access, %s %s has passed", method, r.URL)
				}
				r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
				if n.passes(t, engineproxy.Read, r) {
					t.Errorf("read access, %s %s has passed as an upgrade", method, r.URL)
				}
			}
		}
	}
	if n.mended.Load() > 0 {
		t.Error("the networks were mended")
	}
}

func TestDoctor_mendsOtherNodesOnlyWithFullAccess(t *testing.T) {
	for _, access := range []engineproxy.Access{engineproxy.Full, engineproxy.Read} {
		for _, method := range []string{"POST", "GET"} {
			var want int32
			if access == engineproxy.Full && method == "POST" {
				want = 1
			}
			worker := newManagedNode(t, engineproxy.Config{})
			offered := httptest.NewServer(worker.ManagerHandler(access))
			defer offered.Close()
			dial := func(context.Context, string) (net.Conn, error) {
				return net.Dial("tcp", offered.Listener.Addr().String())
			}
			manager := newManagedNode(t, engineproxy.Config{
				SwarmEngine: fakeAllEngines{}, Doctor: engineproxy.Doctor{Dial: dial},
			})
			manager.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/swarm/init", nil))

			manager.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, "/skep/networks?node=n2", nil))
			if got := worker.mended.Swap(0); got != want {
				t.Errorf("%s access, %s of a client: mended %d times", access, method, got)
			}
			worker.passes(t, access, httptest.NewRequest(method, "/skep/networks", nil))
			if got := worker.mended.Load(); got != want {
				t.Errorf("%s access, %s of a manager: mended %d times", access, method, got)
			}
		}
	}
}
