package swarmapi

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// diskWarnings names the nodes with a nearly full disk. It leaves out nodes that are down, because their
// reports are old, and the node self, which has a warning of its own with the numbers.
func diskWarnings(nodes []*swarmv1.Node, self string) []string {
	hostnames := map[extension.Disk][]string{}
	for _, n := range nodes {
		disk := extension.DiskOf(n.GetDescription())
		if disk != extension.DiskOK && n.GetId() != self && n.GetStatus().GetState() != swarmv1.NodeStatus_DOWN {
			hostnames[disk] = append(hostnames[disk], n.GetDescription().GetHostname())
		}
	}
	var all []string
	for disk, names := range hostnames {
		all = append(all, fmt.Sprintf("WARNING: The engine's disk is nearly full on %s. %s", nodeList(names), disk.Remedy()))
	}
	slices.Sort(all)
	return all
}
