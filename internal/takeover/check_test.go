package takeover

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	api "github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// lateManager is the Docker API of a swarm with one manager, which is unreachable until this time.
type lateManager time.Time

func (m lateManager) RoundTrip(r *http.Request) (*http.Response, error) {
	status := &api.ManagerStatus{Reachability: api.ReachabilityReachable}
	if time.Now().Before(time.Time(m)) {
		status.Reachability = api.ReachabilityUnreachable
	}
	node := api.Node{ID: "a", Spec: api.NodeSpec{Role: api.NodeRoleManager}, ManagerStatus: status}
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(map[string]any{
		"info":  map[string]any{"Swarm": api.Info{NodeID: "a", ControlAvailable: true}},
		"nodes": []api.Node{node},
	}[path.Base(r.URL.Path)])
	return w.Result(), err
}

func TestCheck_waitsForAManagerThatHasJustJoined(t *testing.T) {
	for late, refused := range map[time.Duration]bool{2 * time.Second: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			c, err := client.New(client.WithHTTPClient(&http.Client{Transport: lateManager(time.Now().Add(late))}))
			if err != nil {
				t.Fatal(err)
			}
			_, err = (&Takeover{engine: c, skep: c}).Check(t.Context())
			if (err != nil) != refused || refused && !strings.Contains(err.Error(), "is unreachable") {
				t.Errorf("a manager that is unreachable for %v: got %v", late, err)
			}
		})
	}
}

// withSecretDriver is the Docker API of a swarm with one manager, and a secret with a driver.
type withSecretDriver struct{}

func (withSecretDriver) RoundTrip(r *http.Request) (*http.Response, error) {
	if path.Base(r.URL.Path) != "secrets" {
		return lateManager{}.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	_, err := w.WriteString(`[{"Spec":{"Name":"plain"}},{"Spec":{"Name":"pass","Driver":{"Name":"vault"}}}]`)
	return w.Result(), err
}

func TestTakeover_refusesSecretDriversExceptOnTheWayBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.WithHTTPClient(&http.Client{Transport: withSecretDriver{}}))
		if err != nil {
			t.Fatal(err)
		}
		refused := func(err error) bool { return err != nil && strings.Contains(err.Error(), ": pass (vault);") }
		takeover := &Takeover{engine: c, skep: c, Out: io.Discard}
		if _, err := takeover.Check(t.Context()); !refused(err) {
			t.Errorf("Check = %v", err)
		}
		// With --join, Check has no manager to ask.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := takeover.Run(ctx); !refused(err) {
			t.Errorf("Run = %v", err)
		}
		takeover.Back = true
		if _, err := takeover.Check(t.Context()); refused(err) {
			t.Errorf("Check of the way back = %v", err)
		}
	})
}

// withBoundPort is the Docker API of a swarm with one manager without skep, and a service with a bound port.
type withBoundPort struct{}

func (withBoundPort) RoundTrip(r *http.Request) (*http.Response, error) {
	if path.Base(r.URL.Path) != "services" {
		return lateManager{}.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	_, err := w.WriteString(`[{"Spec":{"Name":"web"}},{"Spec":{"Name":"db","Labels":{"skep.publish":"[::1]:80"}}}]`)
	return w.Result(), err
}

func TestTakeover_refusesBoundPortsInBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.WithHTTPClient(&http.Client{Transport: withBoundPort{}}))
		if err != nil {
			t.Fatal(err)
		}
		for _, back := range []bool{false, true} {
			takeover := &Takeover{engine: c, skep: c, Out: io.Discard}
			takeover.Back = back
			if _, err := takeover.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "addresses: db;") {
				t.Errorf("with Back = %v: Check = %v", back, err)
			}
		}
	})
}

// withReadSocket is an engine with a service that has the label skep.socket=read.
type withReadSocket struct{}

func (withReadSocket) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/services") {
		return lateManager{}.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	_, err := w.WriteString(`[{"Spec":{"Name":"web"}},
		{"Spec":{"Name":"proxy","TaskTemplate":{"ContainerSpec":{"Labels":{"skep.socket":"read"}}}}}]`)
	return w.Result(), err
}

func TestTakeover_refusesToGiveReadingTasksToDocker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := client.New(client.WithHTTPClient(&http.Client{Transport: withReadSocket{}}))
		if err != nil {
			t.Fatal(err)
		}
		takeover := &Takeover{engine: c, skep: c, Out: io.Discard}
		takeover.Back = true
		if _, err := takeover.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "socket: proxy;") {
			t.Errorf("Check = %v", err)
		}
	})
}

// withInternalPort is the Docker API of a swarm with one manager, and services on an internal network.
type withInternalPort struct{}

func (withInternalPort) RoundTrip(r *http.Request) (*http.Response, error) {
	body, ok := map[string]string{
		"networks": `[{"Id":"in","Driver":"overlay","Internal":true},{"Id":"out","Driver":"overlay"}]`,
		"services": `[{"Spec":{"Name":"db","TaskTemplate":{"Networks":[{"Target":"in"}]}},"Endpoint":{"Ports":[{}]}},
			{"Spec":{"Name":"cache","TaskTemplate":{"Networks":[{"Target":"in"}]}}},
			{"Spec":{"Name":"web","TaskTemplate":{"Networks":[{"Target":"in"},{"Target":"out"}]}},"Endpoint":{"Ports":[{}]}}]`,
	}[path.Base(r.URL.Path)]
	if !ok {
		return lateManager{}.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	_, err := w.WriteString(body)
	return w.Result(), err
}

func TestCheck_refusesPortsOfServicesWithOnlyInternalNetworks(t *testing.T) {
	c, err := client.New(client.WithHTTPClient(&http.Client{Transport: withInternalPort{}}))
	if err != nil {
		t.Fatal(err)
	}
	_, err = (&Takeover{engine: c, skep: c}).Check(t.Context())
	if err == nil || !strings.Contains(err.Error(), "these services have none: db;") {
		t.Errorf("got %v", err)
	}
}

// withRoleConstraint is the Docker API of a swarm with a service that must run on a manager.
type withRoleConstraint struct{}

func (withRoleConstraint) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/services") {
		return lateManager{}.RoundTrip(r)
	}
	w := httptest.NewRecorder()
	_, err := w.WriteString(`[{"Spec":{"Name":"web","TaskTemplate":{"Placement":{"Constraints":["node.labels.role==a"]}}}},
		{"Spec":{"Name":"db","TaskTemplate":{"Placement":{"Constraints":["node.role == manager"]}}}}]`)
	return w.Result(), err
}

func TestCheck_refusesConstraintsOnTheRole(t *testing.T) {
	c, err := client.New(client.WithHTTPClient(&http.Client{Transport: withRoleConstraint{}}))
	if err != nil {
		t.Fatal(err)
	}
	takeover := &Takeover{engine: c, skep: c, Out: io.Discard}
	_, err = takeover.Check(t.Context())
	if err == nil || !strings.Contains(err.Error(), "node.role: db;") {
		t.Errorf("Check = %v", err)
	}
	// With --join, Check cannot read the services yet.
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := takeover.Run(ctx); err == nil || !strings.Contains(err.Error(), "node.role: db;") {
			t.Errorf("Run = %v", err)
		}
	})
}
