package dockerapi_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
)

func TestAuthorizer_passesTheNameOfAnAccount(t *testing.T) {
	p := newPluginServer(t, "policy", allowAll)
	r := httptest.NewRequestWithContext(dockerapi.WithAccountName(t.Context(), "ana"), http.MethodGet, "/info", nil)
	dockerapi.Guard(authOptions(t, p), http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
	if calls := p.received(); len(calls) == 0 || calls[0].User != "ana" || calls[0].UserAuthNMethod != "UID" {
		t.Errorf("the plugin got %+v", calls)
	}
}
