package drain_test

import (
	"strconv"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/drain"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestQuorum_needsAMajorityWithoutTheNode(t *testing.T) {
	// Each letter is a node: a worker, or a manager that is reachable, unreachable or shutting down. The first is drained.
	for swarm, blocks := range map[string]bool{
		"rww": true, "rr": true, "rrr": false, "rru": true, "rrs": true, "urr": false, "rrrru": false, "wr": false,
	} {
		var nodes []*swarmv1.Node
		for i, kind := range swarm {
			n := &swarmv1.Node{Id: strconv.Itoa(i)}
			n.ManagerStatus = &swarmv1.ManagerStatus{Reachability: swarmv1.RaftMemberStatus_REACHABLE}
			switch kind {
			case 'w':
				n.ManagerStatus = nil
			case 'u':
				n.ManagerStatus.Reachability = swarmv1.RaftMemberStatus_UNREACHABLE
			case 's':
				plugins := []*swarmv1.PluginDescription{extension.ShutdownMoving.Plugin()}
				n.Description = &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: plugins}}
			}
			nodes = append(nodes, n)
		}
		if got := drain.Quorum(nodes, "0"); (len(got) > 0) != blocks {
			t.Errorf("%s: got %q, want a refusal: %v", swarm, got, blocks)
		}
	}
}
