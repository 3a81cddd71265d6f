package swarmapi_test

import (
	"fmt"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestServices_warnThatAPlainEngineDeletesAnonymousVolumes(t *testing.T) {
	d := openWithSwarm(t)
	engine := &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{{Type: "Volume", Name: "local"}}}
	err := d.node.Store.Update(t.Context(), func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Node{
			Id: "e1", Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
			Description: &swarmv1.NodeDescription{Hostname: "e1", Engine: engine},
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	const format = `{"Name":%q,"Labels":{%s},"TaskTemplate":{"ContainerSpec":{"Image":"a"},"Placement":{"Constraints":[%s]}}}`
	const compose = `"` + skeplabel.Compose + `":"true"`
	for name, c := range map[string]struct{ labels, constraint, want string }{
		"plain":     {},
		"compose":   {labels: compose, constraint: `"node.hostname==e1"`, want: "skep is missing on e1: the engine deletes anonymous volumes"},
		"elsewhere": {labels: compose, constraint: `"node.hostname==n2"`},
	} {
		spec := fmt.Sprintf(format, name, c.labels, c.constraint)
		wantWarning(t, name, ask[api.ServiceCreateResponse](d, "POST", "/services/create", spec, 201).Warnings, c.want)
	}
}
