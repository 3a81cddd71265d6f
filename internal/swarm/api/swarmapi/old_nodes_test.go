package swarmapi_test

import (
	"fmt"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestServices_warnOfWhatOlderNodesDoOtherwise(t *testing.T) {
	d := openWithSwarm(t)
	for name, isNew := range map[string]bool{"old": false, "new": true} {
		plugins := extension.Capabilities{Skep: true, Socket: isNew}.Plugins()
		err := d.node.Store.Update(t.Context(), func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{
				Id: name, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
				Description: &swarmv1.NodeDescription{Hostname: name, Engine: &swarmv1.EngineDescription{Plugins: plugins}},
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	config := ask[api.ConfigCreateResponse](d, "POST", "/configs/create", `{"Name":"run","Data":"eA=="}`, 201).ID
	script := fmt.Sprintf(`,"Configs":[{"ConfigID":%q,"ConfigName":"run","File":{"Name":"/run.sh","Mode":365}}]`, config)
	const format = `{"Name":%q,"Labels":{%s},"TaskTemplate":{"ContainerSpec":{"Image":"a"%s},"Placement":{"Constraints":[%s]}}}`
	const expose = `"skep.expose":"80"`
	for name, c := range map[string]struct{ labels, container, constraint, want string }{
		"plain":     {},
		"expose":    {labels: expose, want: "skep on old is older than 0.2.0: it does not wait for the ports in skep.expose."},
		"elsewhere": {labels: expose, constraint: `"node.hostname!=old"`},
		"traefik":   {labels: `"traefik.enable":"true"`, want: "before Traefik has noticed"},
		"drained":   {labels: `"traefik.enable":"true","skep.drain":"20"`},
		"volume":    {container: `,"Mounts":[{"Type":"volume","Source":"data","Target":"/d"}]`, want: "by an empty one"},
		"script":    {container: script, want: "cannot execute"},
	} {
		spec := fmt.Sprintf(format, name, c.labels, c.container, c.constraint)
		wantWarning(t, name, ask[api.ServiceCreateResponse](d, "POST", "/services/create", spec, 201).Warnings, c.want)
	}
	path := fmt.Sprintf("/services/plain/update?version=%d", d.service("plain").Version.Index)
	updated := ask[api.ServiceUpdateResponse](d, "POST", path, fmt.Sprintf(format, "plain", `"skep.drain":"9"`, "", ""), 200)
	wantWarning(t, "a new drain", updated.Warnings, "their former skep.drain")

	wantWarning(t, "/info", swarmapi.New(d.node, nil).Info(t.Context()).Warnings, "skep on old is older than 0.2.0")
}
