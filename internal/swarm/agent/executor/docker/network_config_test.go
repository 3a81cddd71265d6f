package docker_test

import (
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

func taskWithConfigFrom() *swarmv1.Task {
	given := task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
	given.Networks = []*swarmv1.NetworkAttachment{{Network: &swarmv1.Network{Id: "lan-id", Spec: &swarmv1.NetworkSpec{
		Annotations: &swarmv1.Annotations{Name: "lan"}, DriverConfig: &swarmv1.Driver{Name: "macvlan"},
		ConfigFrom: &swarmv1.NetworkSpec_Network{Network: "conf"},
	}}}}
	return given
}

func TestPrepare_createsANetworkWithTheNodesPresentConfiguration(t *testing.T) {
	engine := newFake(t, "app:1")
	options := map[string]string{"parent": "eth1"}
	config := engine.AddNetwork(enginetest.Network{Name: "conf", ConfigOnly: true, Options: options})
	outdated := map[string]string{"skep.network": "lan-id", "skep.config-from": "former"}
	engine.AddNetwork(enginetest.Network{Name: "lan", Labels: outdated})
	engine.AddNetwork(enginetest.Network{Name: "skep-probe-lan-id"}) // left by a crash
	engine.Handle("GET", "/networks/skep-probe-lan-id", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"IPAM":{"Config":[{"Subnet":"10.9.0.0/24"}]}}`)
	})
	if err := run(t, engine).Prepare(t.Context(), taskWithConfigFrom(), nil); err != nil {
		t.Fatal(err)
	}
	var got enginetest.Network
	for _, n := range engine.Networks() {
		if strings.Contains(n.Name, "probe") {
			t.Errorf("%s is left", n.Name)
		}
		if n.Name == "lan" {
			got = n
		}
	}
	if got.Driver != "macvlan" || !maps.Equal(got.Options, options) || got.Labels["skep.config-from"] != config {
		t.Errorf("network: %+v", got)
	}
	for _, r := range engine.asked() {
		body := compactJSON(t, r.body)
		wrong := strings.Contains(body, "ConfigFrom") || !strings.Contains(body, "10.9.0.0/24")
		if strings.Contains(body, "skep.config-from") && wrong {
			t.Errorf("want the subnet, and no ConfigFrom, which engines refuse with labels: %s", body)
		}
	}
}

func TestPrepare_namesAMissingConfigOnlyNetwork(t *testing.T) {
	engine := newFake(t, "app:1")
	engine.AddNetwork(enginetest.Network{Name: "conf"})
	engine.AddNetwork(enginetest.Network{Name: "conf2", ConfigOnly: true})
	err := run(t, engine).Prepare(t.Context(), taskWithConfigFrom(), nil)
	if err == nil || !strings.Contains(err.Error(), "this node lacks the config-only network conf, which network lan") {
		t.Errorf("Prepare = %v", err)
	}
}

func TestPrepare_doesNotShareAddressesWithTheEnginesOwnTasks(t *testing.T) {
	engine := newFake(t, "app:1")
	engine.AddNetwork(enginetest.Network{Name: "conf", ConfigOnly: true})
	engine.Handle("GET", "/networks/lan-id", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"Id":"lan-id","Name":"lan","Containers":{"c1":{}}}`)
	})
	err := run(t, engine).Prepare(t.Context(), taskWithConfigFrom(), nil)
	if err == nil || !strings.Contains(err.Error(), "still have addresses of network lan") {
		t.Errorf("Prepare = %v", err)
	}
}
