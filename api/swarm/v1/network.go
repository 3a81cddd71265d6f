package swarmv1

// SpansNodes says whether a network goes over the nodes, so that the swarm gives its
// addresses. The others are each node's own, and only called the same.
func SpansNodes(spec *NetworkSpec) bool {
	name := spec.GetDriverConfig().GetName()
	return name == "" || name == "overlay"
}

// OptionVNIs is the option in which the engines' overlay driver finds the VXLAN IDs of a network: one for
// each IPv4 subnet, separated by commas. skep uses the first.
const OptionVNIs = "com.docker.network.driver.overlay.vxlanid_list"
