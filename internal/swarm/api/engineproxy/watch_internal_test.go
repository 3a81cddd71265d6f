package engineproxy

import (
	"net/http"
	"testing"

	"github.com/skep/skep/internal/swarm/model/wire"
)

func TestWatch_hasNoTimeLimitAndIsNotForOtherManagers(t *testing.T) {
	if _, lasting := (&Proxy{}).handlerOf(http.MethodGet, wire.WatchPath); !lasting {
		t.Error("the stream of the swarm's objects has a timeout")
	}
	if Full.permits(&http.Request{Method: http.MethodGet}, wire.WatchPath) {
		t.Error("managers may follow the swarm at the engines of nodes")
	}
}
