package networks_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestConfigOnlyNetworks_inASwarm(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	swarm := &clustertest.Swarm{
		Managers: []string{"n3"}, Networks: map[string]string{"lan-id": "lan"}, Configs: map[string]string{"lan": "conf"},
	}
	c := swarm.Manage(t, multiengine.Config{OwnNode: func() string { return "n3" }}, engines...)
	const onLAN = `{"Image":"busybox","HostConfig":{"NetworkMode":"lan"}}`
	_, err := clustertest.Create(t.Context(), c, "web", onLAN)
	if !strings.Contains(clustertest.ErrText(err), "has the config-only network conf, which network lan needs") {
		t.Errorf("create without a configuration: %v", err)
	}

	own := clustertest.CreateNetwork(t, c, `{"Name":"conf","ConfigOnly":true}`)
	if _, err := clustertest.Create(t.Context(), c, "web", onLAN); err != nil || clustertest.NodeOf(t, c, "web") != "n3" {
		t.Errorf("the container is not on this manager's node, which has the configuration: %v", err)
	}
	other := clustertest.CreateNetwork(t, c, `{"Name":"n2/conf","ConfigOnly":true}`)
	body, err := c.Networks.InspectNetwork(t.Context(), "conf", nil, apiversion.Base)
	if err != nil || !strings.Contains(string(body), own) {
		t.Errorf("inspect does not show this manager's network: %s, %v", body, err)
	}

	clustertest.CreateNetwork(t, c, `{"Name":"n2/lan","Labels":{"skep.network":"lan-id","skep.config-from":"`+other+`"}}`)
	err = c.Networks.RemoveNetwork(t.Context(), "conf")
	if !strings.Contains(clustertest.ErrText(err), "in use by network lan on node n2") {
		t.Errorf("removal of a configuration in use: %v", err)
	}
	for _, name := range []string{"lan", "conf"} {
		if err := c.Networks.RemoveNetwork(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if left := clustertest.ListNetworks(t, c); slices.Contains(left, "conf") {
		t.Errorf("left: %q", left)
	}
}

func TestSwarmNetwork_isNeverTakenForALocalOneOfItsName(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	clustertest.AddBusybox(engines...)
	engines[0].AddNetwork(enginetest.Network{Name: "shop"})
	swarm := &clustertest.Swarm{Managers: []string{"n1"}, Networks: map[string]string{"shop-id": "shop"}}
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	const refusal = "node n1 has another network shop"
	for network, isRefused := range map[string]bool{"shop-id": true, "shop": true, "n1/shop": false} {
		_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{"NetworkMode":"`+network+`"}}`)
		if (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), refusal) {
			t.Errorf("with the network %s: got %v", network, err)
		}
	}
}
