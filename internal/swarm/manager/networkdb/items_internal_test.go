package networkdb

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestHostnamesOf_hasAReportedContainerIDOnlyIfItLooksLikeOne(t *testing.T) {
	for id, want := range map[string]int{"0123456789abcdef": 1, "api.shop.com": 0, "db-primary-a": 0, "0123": 0} {
		container := &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: id}}
		got := hostnamesOf(&swarmv1.Task{Status: &swarmv1.TaskStatus{RuntimeStatus: container}}, nil)
		if len(got) != want {
			t.Errorf("container %s has the names %q, want %d", id, got, want)
		}
	}
}

func TestHostOf_hasATunnelAddressOnlyIfItIsOneMachines(t *testing.T) {
	for address, want := range map[string]bool{
		"10.0.0.1": true, "169.254.0.1": true, "fd00::1": true,
		"127.0.0.1": false, "::ffff:127.0.0.1": false, "0.0.0.0": false, "224.0.0.1": false, "255.255.255.255": false,
		"": false,
	} {
		plugins := []*swarmv1.PluginDescription{{Type: "Network address", Name: address}}
		n := &swarmv1.Node{Description: &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: plugins}}}
		if got := hostOf(n, "red").GetTunnel(); (got != nil) != want {
			t.Errorf("%q gives the tunnel address %v", address, got)
		}
	}
}
