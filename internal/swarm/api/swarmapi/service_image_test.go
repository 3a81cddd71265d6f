package swarmapi_test

import (
	"fmt"
	"net/http"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// An older leader sees no difference between two specs that have the same name for different images.
func TestUpdateService_warnsIfTheLeaderIgnoresTheNewImage(t *testing.T) {
	const warning = "is older than skep 0.2.0, so the tasks keep their image"
	for leaderIsNew, want := range map[bool]string{true: "", false: warning} {
		d := openWithSwarm(t)
		err := d.node.Store.Update(t.Context(), func(tx *store.Tx) error {
			leader := store.Copy(tx.Nodes.Get(swarmtest.NodeID))
			leader.Description.Engine.Plugins = extension.Capabilities{Skep: true, Socket: leaderIsNew}.Plugins()
			return tx.Update(leader)
		})
		if err != nil {
			t.Fatal(err)
		}
		d.create(web) // its image is not resolved
		options := dockerapi.Options{APIVersion: func() apiversion.Version { return apiversion.Max }}
		d.Harness = routertest.Open(t, options, swarmapi.New(d.node, &serviceimage.Resolver{Registry: &registry{}}))
		d.Header = http.Header{"Content-Type": {"application/json"}, "X-Registry-Auth": {"a new login resolves it"}}
		update := func() []string {
			path := fmt.Sprintf("/services/web/update?version=%d", d.service("web").Version.Index)
			return ask[api.ServiceUpdateResponse](d, "POST", path, web, 200).Warnings
		}
		wantWarning(t, "another image", update(), want)
		wantWarning(t, "the same image", update(), "")
	}
}
