package create_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_choosesANodeWithThePlugins(t *testing.T) {
	builtIn := []state.Plugin{{Kind: state.VolumePlugin, Name: "local"}, {Kind: state.LogPlugin, Name: "json-file"}}
	swarm := &clustertest.Swarm{Drained: "n4", Plugins: map[string][]state.Plugin{
		"n1": builtIn,
		"n2": append([]state.Plugin{{Kind: state.VolumePlugin, Name: "acme/vol:latest"}}, builtIn...),
		"n3": append([]state.Plugin{{Kind: state.LogPlugin, Name: "loki:latest"}}, builtIn...),
		"n4": append([]state.Plugin{{Kind: state.LogPlugin, Name: "drained"}}, builtIn...),
	}}
	engines := enginetest.StartMany(t, 4)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[1], 2)
	clustertest.AddContainers(engines[2], 2)
	engines[2].AddVolume(enginetest.Volume{Name: "other", Driver: "unreported"})
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	const mount = `"Mounts":[{"Type":"volume","Target":"/d","VolumeOptions":{"DriverConfig":{"Name":"acme/vol"}}}]`
	for _, tc := range []struct{ host, env, want string }{
		{host: `"LogConfig":{"Type":"loki"}`, want: "on n3"},
		{host: `"LogConfig":{"Type":"loki:latest"}`, want: "on n3"},
		{host: `"LogConfig":{"Type":"none"},"VolumeDriver":"local"`, want: "on n1"},
		{host: `"VolumeDriver":"acme/vol","Binds":["new:/d"]`, want: "on n2"},
		{host: mount, want: "on n2"},
		{host: `"VolumeDriver":"unreported"`, want: "on n3"},
		{host: `"VolumeDriver":"loki"`, want: "no node has the volume plugin loki enabled"},
		{host: `"LogConfig":{"Type":"new"}`, want: "no node has the log plugin new enabled"},
		{host: `"LogConfig":{"Type":"new"}`, env: `"constraint:node==n2"`, want: "on n2"},
		{host: `"LogConfig":{"Type":"drained"}`, want: "only nodes with the log plugin drained were considered"},
		{host: `"LogConfig":{"Type":"loki"},` + mount, want: "remaining nodes has the volume plugin acme/vol"},
	} {
		body := `{"Image":"busybox","Env":[` + tc.env + `],"HostConfig":{` + tc.host + `}}`
		id, err := clustertest.Create(t.Context(), c, "", body)
		got := clustertest.ErrText(err)
		if err == nil {
			got = "on " + clustertest.NodeOf(t, c, id)
			if err := c.Remove(t.Context(), id, nil); err != nil {
				t.Fatal(err)
			}
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", body, got, tc.want)
		}
	}
}
