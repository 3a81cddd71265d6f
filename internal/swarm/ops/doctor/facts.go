// Package doctor examines a node, and from a manager the whole swarm.
//
// A [Doctor] gathers facts and changes nothing. [Diagnose] turns the facts into a [doctorreport.Report], as a pure function.
package doctor

import (
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
)

// Facts is the input of Diagnose.
type Facts struct {
	Now time.Time
	// Nodes has all nodes, or only the examining one if Swarm is nil.
	Nodes []Member
	Swarm *SwarmFacts
}

// SwarmFacts is what a manager's store has besides the nodes.
type SwarmFacts struct {
	Examiner   string    // hostname
	LastBackup time.Time // zero for none
	Snapshots  snapshot.Overview
	Unsaved    []string // the stacks and services with data that gets no snapshots
	// Unsigned has the names of the nodes that have waited for a certificate for longer than signTime.
	Unsigned    []string
	ExternalCAs []string // URLs
	// Findings and Notes go into the report as they are.
	Findings, Notes []finding.Finding
	// Consequences has the faults that are part of the fault of a node that is away, by its ID. Outages has the IDs of
	// the nodes without which a service has stopped.
	Consequences map[string][]finding.Finding
	Outages      map[string]bool
	// DataOutages become Report.Outages.
	DataOutages []doctorreport.Outage
	// View is the state that was examined, and Forecasts the scheduler's answers for it. Diagnose uses neither.
	View      *store.View
	Forecasts []*forecast.Stack
	// Losses names the data that is lost with a node that is away, by its ID.
	Losses map[string]string
	// WithoutLeader has sentences about what else is wrong if the swarm has no leader.
	WithoutLeader []string
	// Coverage has the verdicts of services and their data.
	Coverage finding.Coverage
}

// Member is a node as the store has it, and its answer.
type Member struct {
	ID, Hostname, Address string
	Manager               bool
	Down, Drained         bool
	Ready                 bool      // the present leader gets its heartbeats
	ShutsDown             bool      // from the announcement of its shutdown until its return
	Changed               time.Time // of its record
	DiskNearlyFull        bool
	PortConflicts         []extension.PortConflict
	// BehindNAT is the node's tunnel address if that is a local one, while Address is a NAT router's.
	BehindNAT string

	// Facts is nil unless Outcome is Answered.
	Facts   *NodeFacts
	Outcome Outcome
	// Asked and Received are the times of the request and of its answer, by the examiner's clock.
	Asked, Received time.Time
}

// Outcome is the result of asking a node for its facts.
type Outcome int

// The outcomes.
const (
	Answered Outcome = iota
	Silent           // no answer in time
	Garbled          // an invalid answer
	Stock            // an engine without skep
	Closed           // --engine-api none
	Outdated         // its skep is too old; see package compat
	Late             // no answer within the short time of a glance
)

// NodeFacts is what a node reports about itself. Managers read it as JSON from other releases.
type NodeFacts struct {
	ID, Hostname, Version string
	State                 node.State
	Error                 string `json:",omitempty"`
	// Began and Ended are the times of the examination, by the node's clock.
	Began, Ended                   time.Time
	CertificateFrom, CertificateTo time.Time  `json:",omitzero"`
	Started                        time.Time  `json:",omitzero"`  // of the daemon
	Raft                           *RaftFacts `json:",omitempty"` // nil if no manager runs
	Engine                         EngineFacts
	Disks                          []Disk // that of the state directory first
	Survey                         pathprobe.Survey
	// Findings are those that the node's components have posted.
	Findings []finding.Finding
	// SharedFlags has the flags that must be the same on all managers, by name.
	SharedFlags map[string]string `json:",omitempty"`
	// Notes are about errors that the node has logged recently.
	Notes []finding.Finding `json:",omitempty"`
	// LacksRestic is set if the machine has no restic.
	LacksRestic bool `json:",omitempty"`
}

// RaftFacts is a manager's view of the others. It has node IDs.
type RaftFacts struct {
	Leader      string // empty for none
	Unreachable []string
}

// EngineFacts describes a node's engine.
type EngineFacts struct {
	// Error says why the engine does not answer.
	Error string `json:",omitempty"`
	// Version is empty if the engine has not described itself in time.
	Version string
	// InSwarm is set if the engine's own swarm mode is on, and SameSwarm if that has the managers of this node.
	InSwarm, SameSwarm bool `json:",omitempty"`
	// SwarmModeOff is set if the engine has only answered a ping, which has shown that its swarm mode is off.
	SwarmModeOff bool `json:",omitempty"`
}

// Disk is the file system of a directory.
type Disk struct {
	Dir string
	// Used and InodesUsed are percentages, and Free is in bytes.
	Used, InodesUsed float64
	Free             uint64
	Error            string `json:",omitempty"`
}
