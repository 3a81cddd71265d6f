package swarmapi

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestDiskWarnings_nameOtherNodesAndTheRemedy(t *testing.T) {
	var nodes []*swarmv1.Node
	add := func(name string, disk extension.Disk, state swarmv1.NodeStatus_State) {
		engine := &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{disk.Plugin()}}
		nodes = append(nodes, &swarmv1.Node{
			Id: name, Status: &swarmv1.NodeStatus{State: state},
			Description: &swarmv1.NodeDescription{Hostname: name, Engine: engine},
		})
	}
	add("self", extension.DiskNearlyFull, swarmv1.NodeStatus_READY)
	add("down", extension.DiskNearlyFull, swarmv1.NodeStatus_DOWN)
	add("fine", extension.DiskOK, swarmv1.NodeStatus_READY)
	add("odd", "any other text", swarmv1.NodeStatus_READY)
	add("a", extension.DiskNearlyFull, swarmv1.NodeStatus_READY)
	for i := range 12 {
		add(fmt.Sprintf("n%02d", i), extension.DiskFullDespiteGC, swarmv1.NodeStatus_READY)
	}
	got := diskWarnings(nodes, "self")
	if len(got) != 2 || !strings.Contains(got[0], "on a. Start skep daemon there with --image-gc-threshold") ||
		!strings.Contains(got[1], "n09 and 2 more nodes. skep cannot remove enough") {
		t.Errorf("got %q", got)
	}
}
