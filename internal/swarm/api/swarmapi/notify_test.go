package swarmapi_test

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/model/wire"
	"github.com/skep/skep/internal/swarm/ops/notify"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

func TestReceivers_areTestedAndNamedButNeverShown(t *testing.T) {
	d := openWithSwarm(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/gone" {
			w.WriteHeader(http.StatusGone)
		}
	}))
	defer server.Close()
	watch := d.Do(t.Context(), http.MethodGet, wire.WatchPath, http.NoBody)
	defer watch.Body.Close()
	body := func(path string) string { return `{"URL":"` + server.URL + path + `?s3cret"}` }

	ask[any](d, "POST", receiver.Path, body("/gone"), http.StatusBadRequest)
	var names []string
	for _, path := range []string{"/a", "/b", "/a"} {
		names = append(names, ask[string](d, "POST", receiver.Path, body(path), http.StatusOK))
	}
	ask[any](d, "DELETE", receiver.Path+"/webhook", "", http.StatusOK)
	ask[any](d, "POST", receiver.Path+"/webhook/test", "", http.StatusNotFound)
	ask[any](d, "POST", receiver.Path+"/webhook-2/test", "", http.StatusOK)
	get := func(path string) string { return string(ask[json.RawMessage](d, "GET", path, "", http.StatusOK)) }
	if got := fmt.Sprint(names, get(receiver.Path), get("/secrets")); got != `[webhook webhook-2 webhook][{"Name":"webhook-2"}][]` {
		t.Errorf("got %s", got)
	}

	stored := d.node.Store.View().Secrets.ByName(notify.SecretName)
	var shown string
	ask[any](d, "POST", "/configs/create", `{"Name":"last","Data":"eA=="}`, http.StatusCreated)
	for lines := bufio.NewScanner(watch.Body); lines.Scan() && !strings.Contains(lines.Text(), `"last"`); {
		shown += lines.Text()
	}
	if strings.Contains(shown, "s3cret") || strings.Contains(shown, base64.StdEncoding.EncodeToString(stored.GetSpec().GetData())) {
		t.Errorf("the API shows %s", shown)
	}
}
