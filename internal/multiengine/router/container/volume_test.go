package container_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/router/container"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestStart_isRefusedOnAVolumeThatMovesOrHasMoved(t *testing.T) {
	engines, moved := enginetest.StartMany(t, 1), time.Now().Add(-time.Hour)
	mounts := []map[string]string{{"Type": "volume", "Name": "data"}}
	for name, offset := range map[string]time.Duration{"before": -time.Minute, "after": time.Minute} {
		engines[0].AddContainer(enginetest.Container{Name: name, Mounts: mounts, Created: moved.Add(offset).Unix()})
	}
	swarm := &clustertest.Swarm{}
	cluster := swarm.Manage(t, clustertest.Fast(), engines...)
	c := &client{routertest.Open(t, dockerapi.Options{APIVersion: cluster.APIVersion}, container.New(cluster)), t}
	moving := &state.VolumeRecord{NodeID: "n1", TargetID: "n2"}
	away := &state.VolumeRecord{NodeID: "n2", Copies: map[string]state.VolumeCopy{"n1": {Superseded: moved}}}
	for _, row := range []struct {
		record  *state.VolumeRecord
		request string
		status  int
		text    string
	}{
		{moving, "after/start", http.StatusConflict, "skep volume move --cancel data"},
		{away, "before/start", http.StatusConflict, "skep volume use data n1"},
		{away, "before/restart", http.StatusConflict, "skep volume use data n1"},
		{away, "after/start", http.StatusNoContent, ""}, // its user has chosen the older copy
		{&state.VolumeRecord{NodeID: "n1"}, "before/start", http.StatusNoContent, ""},
	} {
		swarm.SetVolume("data", row.record)
		status, body := c.ask("POST /containers/"+row.request, "")
		if status != row.status || !strings.Contains(body, row.text) {
			t.Errorf("%s with %+v: got %d %s, want %d %s", row.request, row.record, status, body, row.status, row.text)
		}
	}
}
