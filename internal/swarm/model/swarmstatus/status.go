// Package swarmstatus has the answer of skep status, for the managers and their clients. Fields are only added.
package swarmstatus

import (
	"time"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// Path is the route that returns a Status. It is an extension of Docker's API.
const Path = "/skep/status"

// Status says whether the stacks run, and whether they are protected. A user with a role gets only the stacks of that role.
type Status struct {
	// Time is the manager's.
	Time time.Time
	// Manager is the hostname of the manager that has answered. If IsUnconfirmed is set, no leader has confirmed its
	// state in time, so the status may be outdated.
	Manager       string
	IsUnconfirmed bool `json:",omitempty"`
	// Outages are the answer that comes first.
	Outages []doctorreport.Outage
	// Stacks is sorted by name. It also has the services outside of stacks.
	Stacks []Stack
	// Nodes is sorted by hostname.
	Nodes []Node
	// Machines says how many nodes are up, Disk names the fullest disk, and Messages the receivers of notifications.
	Machines, Disk, Messages Mark
	// Receivers is empty for users other than admins.
	Receivers []Receiver
	// Faults and Advice are those of skep doctor, without its probes. HiddenFaults counts the faults that the user may not see.
	Faults, Advice []finding.Finding
	HiddenFaults   int `json:",omitempty"`
}

// Stack returns the stack or the service with a name, or nil. s may be nil. A stack comes before a service of its name.
func (s *Status) Stack(name string) (found *Stack) {
	if s == nil {
		return nil
	}
	for i := range s.Stacks {
		if s.Stacks[i].Name == name && (found == nil || found.IsService) {
			found = &s.Stacks[i]
		}
	}
	return found
}

// Mark is a short text for people, with its level.
type Mark struct {
	Text  string
	Level Level
}

// Level says how much attention a Mark needs.
type Level string

// The levels.
const (
	Plain   Level = "plain"   // it is neither good nor bad
	Good    Level = "good"    // skep has checked it
	Warning Level = "warning" // skep is at work on it, or has not checked it
	Bad     Level = "bad"     // it is missing or broken
)

// Stack is a stack, or a service outside of stacks.
type Stack struct {
	Name      string
	IsService bool `json:",omitempty"`
	// Release has the number of the last deploy. Tasks has Running and Desired. Protection sums up Forecast, and Saved sums up
	// Snapshot and Test.
	Release, Tasks, Protection, Saved Mark
	// Running and Desired count the tasks of its services, without those of jobs.
	Running, Desired int
	// IsStopped is set if a user has stopped all its services.
	IsStopped bool `json:",omitempty"`
	// Homes has the hostnames of the nodes with its data.
	Homes    []string
	Services []Service
	// Losses has the answer for each machine that is up.
	Losses   []Loss
	Forecast *forecast.Stack `json:",omitempty"`
	// Snapshot is its last snapshot, and Test the last test of one.
	Snapshot, Test snapshot.Status `json:",omitzero"`
	History        history.History
	// Faults and Advice are the findings of skep doctor that concern it. Of the fault of a node, it has only its own part.
	Faults, Advice []finding.Finding `json:",omitempty"`
}

// Loss says what becomes of a stack if one machine dies.
type Loss struct {
	Hostname string
	Answer   Mark
}

// Service is a service or a job.
type Service struct {
	// Name is the full name, such as shop_web.
	Name string
	// Tasks is a text such as "2/2", "stopped" or "complete".
	Tasks Mark
	// Nodes has the hostnames of the nodes with its running tasks.
	Nodes []string
	// Ports has the published ports, such as "8080->80/tcp".
	Ports []string
}

// Node is a machine.
type Node struct {
	ID, Hostname string
	IsManager    bool `json:",omitempty"`
	// State is "up", "down", "shutting down" or "not answering".
	State Mark
	// Version is that of skep. It is empty unless the node has answered.
	Version string `json:",omitempty"`
	// Disk is the fullest of the disks that skep and the engine use. It is nil unless the node has answered.
	Disk *Disk `json:",omitempty"`
}

// Disk is a file system.
type Disk struct {
	// Dir is a directory on it. It is empty for users other than admins.
	Dir string `json:",omitempty"`
	// Used is a percentage, and Free is in bytes.
	Used  float64
	Free  uint64
	Level Level
}

// Receiver is a receiver of notifications.
type Receiver struct {
	Name string
	// IsHeartbeat is set if it gets no messages, only signs of life.
	IsHeartbeat bool `json:",omitempty"`
	// Waiting counts the messages that it has not accepted yet, and Error says why the last attempt has failed.
	Waiting int    `json:",omitempty"`
	Error   string `json:",omitempty"`
}
