package engineproxy

import (
	"net/http"
	"testing"

	"github.com/skep/skep/internal/swarm/model/drainstatus"
)

// The grace period of a database may be longer than the timeout of other requests.
func TestShutdown_lastsAsLongAsItsClientWaits(t *testing.T) {
	if _, lasting := new(Proxy).handlerOf(http.MethodPost, drainstatus.Path); !lasting {
		t.Error("the request has a timeout")
	}
}
