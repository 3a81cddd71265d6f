package engineproxy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// engine is a fake engine in swarm mode of its own, which clients must not see.
func engine(w http.ResponseWriter, r *http.Request) {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	switch r.Method + " " + path {
	case "GET /_ping", "HEAD /_ping":
		w.Header().Set("Swarm", "active/manager")
		w.Header().Set("Builder-Version", "2")
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if r.Method == http.MethodGet {
			fmt.Fprint(w, "OK")
		}
	case "GET /info":
		fmt.Fprint(w, `{"ID":"E","Big":12345678901234567890,"Warnings":["theirs"],"Swarm":{"NodeID":"theirs","LocalNodeState":"inactive"},"Unknown":{"a":[1.50]}}`)
	case "GET /networks":
		if strings.Contains(r.URL.Query().Get("filters"), "label") {
			fmt.Fprint(w, `[]`)
			return
		}
		fmt.Fprint(w, `[{"Name":"bridge","Id":"b","Unknown":1}]`)
	case "GET /networks/bridge":
		fmt.Fprint(w, `{"Name":"bridge","Id":"b"}`)
	case "POST /networks/prune":
		fmt.Fprint(w, `{"NetworksDeleted":null}`)
	case "POST /networks/create":
		body, _ := io.ReadAll(r.Body)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write(body)
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"message":"the engine has not found it"}`)
	}
}

func TestPing_showsSwarmState(t *testing.T) {
	s := open(t, engine)
	for _, method := range []string{"GET", "HEAD"} {
		resp := s.do(method, "/_ping", nil)
		if got := resp.Header; got.Get("Swarm") != "inactive" || got.Get("Builder-Version") != "2" || got.Get("Api-Version") != "1.41" {
			t.Errorf("%s: %v", method, got)
		}
	}
	s.initSwarm()
	if got := s.do("HEAD", "/_ping", nil).Header.Get("Swarm"); got != "active/manager" {
		t.Errorf("got %s", got)
	}
}

func TestInfo_replacesEnginesSwarm(t *testing.T) {
	s := open(t, engine)
	const want = `{"ID":"E","Big":12345678901234567890,"Warnings":["theirs"],"Swarm":{"NodeID":"","NodeAddr":"","LocalNodeState":"inactive","ControlAvailable":false,"Error":"","RemoteManagers":null},"Unknown":{"a":[1.50]},` +
		`"Labels":["skep=` + version.Version + `"]}` + "\n"
	if status, got := s.call("GET", "/v1.41/info", ""); status != 200 || got != want {
		t.Errorf("got %d %s", status, got)
	}
	s.initSwarm()
	if _, got := s.call("GET", "/info", ""); !strings.Contains(got, swarmtest.ClusterID) || strings.Contains(got, `"NodeID":"theirs"`) || !strings.Contains(got, `"Unknown":{"a":[1.50]}`) {
		t.Errorf("got %s", got)
	}
}

func TestInfo_showsSwarmWhileEngineIsDown(t *testing.T) {
	s := openProxy(t, "unix:///nowhere/docker.sock")
	s.initSwarm()
	var got struct {
		Warnings []string
		Swarm    struct{ ControlAvailable bool }
	}
	status, info := s.call("GET", "/info", "")
	if err := json.Unmarshal([]byte(info), &got); err != nil || status != 200 || !got.Swarm.ControlAvailable || len(got.Warnings) == 0 || !strings.Contains(got.Warnings[0], "cannot be reached") {
		t.Errorf("got %d %s, %v", status, info, err)
	}
}

func TestInfo_warnsOfTheEnginesOwnSwarm(t *testing.T) {
	manager := "another"
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"Warnings":null,"Swarm":{"LocalNodeState":"active","RemoteManagers":[{"NodeID":%q}]}}`, manager)
	})
	if _, info := s.call("GET", "/info", ""); !strings.Contains(info, "docker swarm leave, and then docker -H") {
		t.Errorf("outside a swarm, got %s", info)
	}
	s.initSwarm()
	var got struct {
		Warnings []string
		Swarm    struct{ NodeID string }
	}
	if _, info := s.call("GET", "/info", ""); json.Unmarshal([]byte(info), &got) != nil || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "is in a swarm of its own, which skep hides") {
		t.Errorf("got %s", info)
	}
	manager = got.Swarm.NodeID // the engine is a worker of the same swarm
	got.Warnings = nil
	if _, info := s.call("GET", "/info", ""); json.Unmarshal([]byte(info), &got) != nil || len(got.Warnings) != 0 {
		t.Errorf("got %s", info)
	}
}
