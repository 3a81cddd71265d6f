package create_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

const withPluginData = `{"Image":"busybox","HostConfig":{"Binds":["data:/data"],"VolumeDriver":"acme/vol"}}`

func TestCreate_followsVolumesOfPlugins(t *testing.T) {
	// The strategy prefers n1, then n2. A container on n3 has used the volume, if n3 lists it.
	for _, tc := range []struct {
		name, scope, listedBy, body, want string
		rescheduled                       bool
	}{
		{name: "on one node", scope: "local", listedBy: "n2", body: withData, want: "n2"},
		{name: "with its driver", scope: "local", listedBy: "n2", body: withPluginData, want: "n2"},
		{name: "to its last use", scope: "local", listedBy: "n2 n3", body: withDataMount, want: "n3"},
		{name: "on all nodes", scope: "local", listedBy: "n1 n2 n3", body: withData, want: "n1"},
		{name: "global", scope: "global", listedBy: "n2 n3", body: withData, want: "n2"},
		{name: "global with its driver", scope: "global", listedBy: "n3", body: withPluginData, want: "n1"},
		{name: "rescheduled", scope: "global", listedBy: "n2 n3", body: withData, want: "n2", rescheduled: true},
		{name: "rescheduled, local", scope: "local", listedBy: "n2 n3", body: withData, want: "n2", rescheduled: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			clustertest.AddBusybox(engines...)
			clustertest.AddContainers(engines[1], 2)
			clustertest.AddContainers(engines[2], 4)
			for _, e := range engines {
				if !strings.Contains(tc.listedBy, e.Name()) {
					continue
				}
				e.AddVolume(enginetest.Volume{Name: "data", Driver: "acme/vol:latest", Scope: tc.scope})
				if e.Name() == "n3" {
					e.AddContainer(enginetest.Container{Name: "db", Image: "busybox", Mounts: volumeAt("data")})
				}
			}
			c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
			var replaced string
			if tc.rescheduled {
				replaced = "gone"
			}
			options := create.Options{Query: url.Values{"name": {"new"}}, Body: []byte(tc.body)}
			r, err := c.Creator.Parse(t.Context(), options, replaced)
			if err != nil {
				t.Fatal(err)
			}
			res, err := c.Reserve(&r.Request)
			if err != nil {
				t.Fatal(err)
			}
			if on := res.Engine.Name(); on != tc.want {
				t.Errorf("on %s, want %s", on, tc.want)
			}
		})
	}
}

func TestCreate_warnsIfALocalVolumeStandsInForThatOfAPlugin(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[1].AddVolume(enginetest.Volume{Name: "data", Driver: "acme/vol:latest"})
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	const warning = "volume data of the plugin acme/vol:latest is on node n2; this container has a local volume"
	for node, want := range map[string]bool{"n1": true, "n2": false} {
		body := `{"Image":"busybox","Env":["constraint:node==` + node + `"],"HostConfig":{"Binds":["data:/data"]}}`
		answer, err := c.Creator.Create(t.Context(), create.Options{Body: []byte(body)})
		if err != nil || strings.Contains(string(answer), warning) != want {
			t.Errorf("on %s: got %s, %v; want a warning: %v", node, answer, err, want)
		}
	}
}

func TestCreate_goesToAnEngineThatHasTheNetworkVolume(t *testing.T) {
	const withOptions = `{"Image":"busybox","HostConfig":{"Mounts":[{"Type":"volume","Source":"data","Target":"/data",
		"VolumeOptions":{"DriverConfig":{"Options":{"type":"nfs"}}}}]}}`
	const onN1 = `{"Image":"busybox","Env":["constraint:node==n1"],"HostConfig":{"Binds":["data:/data"]}}`
	for _, c := range []struct{ body, node, warning string }{
		{body: withData, node: "n2"},
		{body: withOptions, node: "n1"},
		{body: onN1, node: "n1", warning: "volume data with a network file system is on node n2"},
	} {
		engines := enginetest.StartMany(t, 2) // the strategy prefers n1
		clustertest.AddBusybox(engines...)
		clustertest.AddContainers(engines[1], 2)
		engines[1].AddVolume(enginetest.Volume{Name: "data", DriverOpts: map[string]string{"type": "nfs"}})
		cluster := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
		options := create.Options{Query: url.Values{"name": {"new"}}, Body: []byte(c.body)}
		answer, err := cluster.Creator.Create(t.Context(), options)
		if err != nil || clustertest.NodeOf(t, cluster, "new") != c.node || !strings.Contains(string(answer), c.warning) {
			t.Errorf("%s: got %s, %v; want it on %s", c.body, answer, err, c.node)
		}
	}
}

func TestReserve_keepsARescheduledContainerWaitingForItsNetworkMount(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].AddVolume(enginetest.Volume{Name: "data", DriverOpts: map[string]string{"type": "nfs"}})
	c := enginetest.Cluster(t, clustertest.Impatient(), engines...)
	engines[1].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	r, err := c.Creator.Parse(t.Context(), create.Options{Body: []byte(withData)}, "gone")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Reserve(&r.Request); !strings.Contains(clustertest.ErrText(err), "volume data is on node n2") {
		t.Errorf("got %v", err)
	}
}
