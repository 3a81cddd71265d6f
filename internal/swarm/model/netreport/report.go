// Package netreport has the report of skep net doctor, for the data plane and its clients. Fields are only added.
package netreport

// Path is the route that returns a Report. It is an extension of Docker's API.
const Path = "/skep/networks"

// Report describes the state of a node's networks, and the problems found.
type Report struct {
	Node   string // its ID
	Tunnel string // local address of its tunnels
	// Heard is the time in seconds since the last message from a manager, or 0 if there was none.
	Heard    float64
	Networks []Network
	// NotCompared is set if no manager has sent its state, so Networks may be outdated.
	NotCompared bool `json:",omitzero"`
	// Problems are those that concern the whole node.
	Problems []string
}

// Network describes one network.
type Network struct {
	ID, Name string
	// Containers counts those on this node; Members, Services and Nodes count all of the
	// swarm.
	Containers, Members, Services, Nodes int
	Problems                             []string
}
