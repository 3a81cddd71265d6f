package takeover

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	api "github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// demotedEngine is a machine with skep as the only manager, and an engine without a session that knows only
// port 2378.
type demotedEngine struct {
	addr      string    // of skep's manager
	known     string    // the address that the engine knows
	openUntil time.Time // of the temporary port
	retriesAt time.Time // when the engine begins to connect
}

// connect returns a client with connections in memory. answer returns the body for a request.
func connect(t *testing.T, answer func(*http.Request) (any, error)) *client.Client {
	t.Helper()
	serve := func(conn net.Conn) error {
		defer conn.Close()
		r, err := http.ReadRequest(bufio.NewReader(conn))
		if err != nil {
			return err
		}
		body, err := answer(r)
		w := httptest.NewRecorder()
		if err = errors.Join(err, json.NewEncoder(w).Encode(body)); err != nil {
			return err
		}
		return w.Result().Write(conn)
	}
	dial := func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() { _ = serve(far) }() // the client sees a failure as a closed connection
		return near, nil
	}
	c, err := client.New(client.WithHost("unix://"+filepath.Join(t.TempDir(), "s")), client.WithDialContext(dial))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (m *demotedEngine) serveEngine(*http.Request) (any, error) {
	if now := time.Now(); now.After(m.retriesAt) && now.Before(m.openUntil) {
		m.known = m.addr
	}
	info := api.Info{NodeID: "engine", RemoteManagers: []api.Peer{{NodeID: "skep", Addr: m.known}}}
	return map[string]any{"Swarm": info}, nil
}

func (m *demotedEngine) serveSkep(r *http.Request) (any, error) {
	switch path.Base(r.URL.Path) {
	case "info":
		return map[string]any{"Swarm": api.Info{NodeID: "skep", ControlAvailable: true}}, nil
	case "nodes":
		own := api.Node{ID: "skep", Spec: api.NodeSpec{Role: api.NodeRoleManager}}
		own.ManagerStatus = &api.ManagerStatus{Reachability: api.ReachabilityReachable, Addr: m.addr}
		own.Description.Engine.Plugins = []api.PluginDescription{{Type: "Engine API"}}
		return []api.Node{{ID: "engine", Description: api.NodeDescription{Hostname: "m1"}}, own}, nil
	case "listen":
		var request struct{ ListenAddr, TemporaryAddr string }
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			return nil, err
		}
		if request.ListenAddr != "" {
			m.addr = strings.Replace(request.ListenAddr, "0.0.0.0", "10.0.0.1", 1)
		}
		if request.TemporaryAddr == "0.0.0.0:2378" {
			m.openUntil = time.Now().Add(time.Minute)
		}
	}
	return nil, nil
}

// takeOver runs a takeover in virtual time. The engine begins to connect after pause.
func (m *demotedEngine) takeOver(t *testing.T, pause time.Duration) (err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m.known, m.retriesAt = "10.0.0.1:2378", time.Now().Add(pause)
		takeover := Takeover{Options: Options{Port: "2377", OtherPort: "2378"}, Out: io.Discard}
		takeover.engine, takeover.skep = connect(t, m.serveEngine), connect(t, m.serveSkep)
		err = takeover.Run(t.Context())
	})
	return err
}

func TestRun_endsWhenTheEngineKnowsTheFinalAddress(t *testing.T) {
	for when, addr := range map[string]string{"the first run": "10.0.0.1:2378", "a later run": "10.0.0.1:2377"} {
		m := &demotedEngine{addr: addr}
		if err := m.takeOver(t, 16*time.Second); err != nil || m.known != "10.0.0.1:2377" {
			t.Errorf("%s ended with %v, and the engine knows %s", when, err, m.known)
		}
	}
}

func TestRun_namesAnEngineThatDoesNotConnect(t *testing.T) {
	err := (&demotedEngine{addr: "10.0.0.1:2378"}).takeOver(t, time.Hour)
	if err == nil || !strings.Contains(err.Error(), "the engine of m1 (engine) has not learned") {
		t.Errorf("got %v", err)
	}
}
