package engineinfo

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"
)

func TestExamine_tellsAFrozenEngineFromASlowOne(t *testing.T) {
	const joined = `{"Name":"n1","ServerVersion":"29.0",
		"Swarm":{"LocalNodeState":"active","RemoteManagers":[{"NodeID":"m"}]}}`
	for name, c := range map[string]struct {
		info, hangsAt string
		want          Status
	}{
		"alone":  {info: `{"ServerVersion":"29.0","Swarm":{"LocalNodeState":"inactive"}}`, want: Status{Version: "29.0"}},
		"joined": {info: joined, want: Status{Hostname: "n1", Version: "29.0", InSwarm: true, Managers: []string{"m"}}},
		"slow":   {hangsAt: "/info"},
		"frozen": {hangsAt: "/_ping"},
	} {
		ctx, giveUp := context.WithCancel(t.Context())
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == c.hangsAt {
				giveUp()
				<-r.Context().Done()
			}
			fmt.Fprint(w, c.info)
		}))
		got := describerOf(t, server).Examine(ctx)
		giveUp()
		server.CloseClientConnections() // a request for /info outlasts its caller
		server.Close()
		if (got.Err != nil) != (c.hangsAt == "/_ping") {
			t.Errorf("%s: got the error %v", name, got.Err)
		}
		if got.Err = nil; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSwarmModeIsOff_onlyIfThePingSaysSo(t *testing.T) {
	for header, want := range map[string]bool{"inactive": true, "active/worker": false, "pending": false, "": false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/_ping" {
				t.Errorf("the engine was asked for %s", r.URL.Path)
			}
			w.Header().Set("Swarm", header)
		}))
		if got := describerOf(t, server).SwarmModeIsOff(t.Context()); got != want {
			t.Errorf("with the header %q: got %t, want %t", header, got, want)
		}
		server.Close()
	}
}
