package system_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/router/system"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// client sends requests to the system routes of a cluster.
type client struct {
	*routertest.Harness
	t *testing.T
}

func open(t *testing.T, c *multiengine.Cluster, experimental bool) *client {
	t.Helper()
	return &client{routertest.Open(t, dockerapi.Options{APIVersion: c.APIVersion, Experimental: experimental}, system.New(c)), t}
}

// ask sends a request and reads the whole response.
func (c *client) ask(method, path, body string) (*http.Response, string) {
	c.t.Helper()
	resp := c.Do(c.t.Context(), method, path, strings.NewReader(body))
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp, string(text)
}

func (c *client) decode(path string, into any) {
	c.t.Helper()
	resp, body := c.ask("GET", path, "")
	if err := json.Unmarshal([]byte(body), into); err != nil || resp.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %d %s", path, resp.StatusCode, body)
	}
}

// Clients need these headers before any other request: the CLI rejects some commands if
// it does not know the server's OS.
func TestPing_setsTheHeadersThatClientsRead(t *testing.T) {
	c := open(t, enginetest.Cluster(t, multiengine.Config{}, enginetest.StartMany(t, 1)...), false)
	for _, method := range []string{"GET", "HEAD"} {
		for _, path := range []string{"/_ping", "/v1.30/_ping"} {
			resp, body := c.ask(method, path, "")
			if resp.StatusCode != http.StatusOK || (body == "OK") != (method == "GET") {
				t.Errorf("%s %s: %d %q", method, path, resp.StatusCode, body)
			}
			for name, want := range map[string]string{
				"Ostype": "linux", "Builder-Version": "1", "Docker-Experimental": "false", "Api-Version": "1.41", "Swarm": "inactive",
			} {
				if got := resp.Header.Get(name); got != want {
					t.Errorf("%s %s: %s is %q, want %q", method, path, name, got, want)
				}
			}
		}
	}
}

func TestExperimental_isInAllResponsesThatClientsRead(t *testing.T) {
	for _, experimental := range []bool{false, true} {
		t.Run(fmt.Sprint(experimental), func(t *testing.T) {
			c := open(t, enginetest.Cluster(t, multiengine.Config{Experimental: experimental}), experimental)
			want := fmt.Sprint(experimental)
			for _, path := range []string{"/_ping", "/info", "/version", "/nothing"} {
				if resp, _ := c.ask("GET", path, ""); resp.Header.Get("Docker-Experimental") != want {
					t.Errorf("%s: header %q", path, resp.Header.Get("Docker-Experimental"))
				}
			}
			var info struct{ ExperimentalBuild bool }
			c.decode("/info", &info)
			var version struct {
				Experimental bool
				Components   []struct{ Details struct{ Experimental string } }
			}
			c.decode("/version", &version)
			if info.ExperimentalBuild != experimental || version.Experimental != experimental || version.Components[0].Details.Experimental != want {
				t.Errorf("info %+v, version %+v", info, version)
			}
		})
	}
}

// Clients distinguish engines by ID, and reject some commands if they do not know the
// engine's OS.
func TestInfo_hasAnIDAndASystem(t *testing.T) {
	c := open(t, enginetest.Cluster(t, multiengine.Config{}, enginetest.StartMany(t, 1)...), false)
	var info struct{ ID, OSType string }
	if c.decode("/info", &info); info.ID == "" || info.OSType != "linux" {
		t.Errorf("%+v", info)
	}
}

// Clients read the stream line by line.
func TestEvents_areFilteredAndOnePerLine(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	c := open(t, enginetest.Cluster(t, multiengine.Config{}, e), false)
	hour := time.Now().Add(-time.Hour)
	e.Handle("GET", "/events", func(w http.ResponseWriter, _ *http.Request) {
		for second, action := range []string{"create", "start", "die", "start"} {
			at := hour.Add(time.Duration(second) * time.Second)
			fmt.Fprintf(w, `{"Type":"container","Action":%q,"Actor":{"ID":"c%d","Attributes":{}},"time":%d,"timeNano":%d}`+"\n", action, second, at.Unix(), at.UnixNano())
		}
	})
	for query, want := range map[string]string{
		"":                                       "create c0, start c1, die c2, start c3, ",
		"&filters=" + `{"event":["start"]}`:      "start c1, start c3, ",
		"&filters=" + `{"event":{"die":true}}`:   "die c2, ",
		"&filters=" + `{"container":["nobody"]}`: "",
	} {
		resp, body := c.ask("GET", fmt.Sprintf("/events?since=%d&until=%d%s", hour.Unix()-1, hour.Unix()+60, query), "")
		got := ""
		for line := range strings.Lines(body) {
			var event struct {
				Action string
				Actor  struct{ ID string }
			}
			if err := json.Unmarshal([]byte(line), &event); err != nil || !strings.HasSuffix(line, "\n") {
				t.Fatalf("%q is not a JSON object on its own line: %v", line, err)
			}
			got += event.Action + " " + event.Actor.ID + ", "
		}
		if got != want || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %d %q, want %q", query, resp.StatusCode, got, want)
		}
	}
	for _, bad := range []string{"since=x", "until=x", "since=2&until=1", "filters=x"} {
		if resp, body := c.ask("GET", "/events?"+bad, ""); resp.StatusCode != http.StatusBadRequest || !strings.HasPrefix(body, `{"message":`) {
			t.Errorf("%s: %d %s", bad, resp.StatusCode, body)
		}
	}
}

// Engines return various statuses for a login. An engine without free resources can
// handle it too.
func TestAuth_usesAnEngineWithoutFreeSlots(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", Labels: []string{"containerslots=1"}})
	e.AddContainer(enginetest.Container{Running: true})
	e.Handle("POST", "/auth", func(w http.ResponseWriter, r *http.Request) {
		var body bytes.Buffer
		_, _ = body.ReadFrom(r.Body)
		fmt.Fprintf(w, `{"Status":"Login Succeeded","got":%q}`, body.String())
	})
	c := open(t, enginetest.Cluster(t, multiengine.Config{}, e), false)
	resp, body := c.ask("POST", "/auth", `{"username":"me"}`)
	if want := `{"Status":"Login Succeeded","got":"{\"username\":\"me\"}"}`; resp.StatusCode != http.StatusOK || strings.TrimSpace(body) != want {
		t.Errorf("%d %s", resp.StatusCode, body)
	}
}

// The names of the fields are part of the API. Capacities include the default overcommit of 5 %.
func TestEngines_servesEachEngineAsJSON(t *testing.T) {
	n1 := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "10.0.0.1", CPUs: 2, Memory: 1e9})
	n1.AddContainer(enginetest.Container{Name: "web", Running: true})
	var all []map[string]any
	open(t, enginetest.Cluster(t, multiengine.Config{}, n1), false).decode("/skep/engines", &all)
	if len(all) != 1 {
		t.Fatalf("got %v, want one engine", all)
	}
	for field, want := range map[string]any{
		"ID": "ID-n1", "Name": "n1", "Addr": n1.Address(), "Status": "Healthy", "Error": "", "OSType": "linux",
		"NanoCPUs": 2.1e9, "ReservedNanoCPUs": 0.0, "MemoryBytes": 1.05e9, "ReservedMemoryBytes": 0.0,
		"Containers": 1.0, "ContainersRunning": 1.0, "ServerVersion": "27.3.1",
	} {
		if got := all[0][field]; got != want {
			t.Errorf("%s is %v, want %v", field, got, want)
		}
	}
}
