package engineproxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/node"
)

func TestClusterVolumes_areRefusedOnWorkers(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(body)
	})
	const cluster, local = `{"Name":"v","ClusterVolumeSpec":{}}`, `{"Name":"v","ClusterVolumeSpec":null}`
	if status, body := s.call(http.MethodPost, "/volumes/create", cluster); body != cluster {
		t.Errorf("outside a swarm: got %d %s, want the engine's answer", status, body)
	}
	s.node.Set(node.Local{State: node.Active}, nil)
	for method, path := range map[string]string{http.MethodPost: "/volumes/create", http.MethodPut: "/volumes/v"} {
		status, body := s.call(method, path, cluster)
		if status != http.StatusNotImplemented || !strings.Contains(body, "cluster volumes (CSI)") {
			t.Errorf("%s %s: got %d %s", method, path, status, body)
		}
	}
	if status, body := s.call(http.MethodPost, "/volumes/create", local); body != local {
		t.Errorf("a local volume: got %d %s, want the engine's answer", status, body)
	}
}
