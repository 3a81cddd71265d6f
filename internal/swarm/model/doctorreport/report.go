// Package doctorreport has the report of skep doctor, for the doctor and its clients. Fields are only added.
package doctorreport

import (
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// Path is the route that returns a Report. It is an extension of Docker's API.
const Path = "/skep/doctor"

// Report is the result of an examination. It is the output of `skep doctor --json`.
type Report struct {
	// Findings are faults, and Notes advice. Unchecked says what could not be examined, and why.
	Findings, Notes, Unchecked []finding.Finding
	// Outages are the answer that comes first. Each also has a fault, unless its tasks are starting.
	Outages []Outage `json:",omitempty"`
	// Swarm is set if the report is about the whole swarm, and not only about one node.
	Swarm bool
	Nodes []NodeSummary
	// Snapshots has the last snapshot of each stack, once snapshots are set up.
	Snapshots map[string]snapshot.Status `json:",omitempty"`
	// Tests has the tests of those snapshots, for the stacks that have had one or will get one.
	Tests map[string]snapshot.Status `json:",omitempty"`
	// IsLeader and HasNoLeader describe the manager that has made the report. Only Doctor.Watch sets them.
	IsLeader, HasNoLeader bool `json:"-"`
	// Included has the keys of the faults that are only told as a part of another, such as that of a dead node.
	Included []string `json:"-"`
	// Coverage says what was found well, and what no longer exists. Only that ends a fault.
	Coverage finding.Coverage `json:"-"`
}

// NodeSummary describes a node in a Report.
type NodeSummary struct {
	ID, Hostname string
	Role         string // manager or worker; empty if unknown
	// Examined is set if the node has answered. Only then are its versions known.
	Examined     bool
	Skep, Engine string
	Paths        int // how many it has probed
	// Faulty is set if a finding is about this node. Its hostname does not tell, since a former node may have it, too.
	Faulty bool
}
