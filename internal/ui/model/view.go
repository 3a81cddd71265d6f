// Package model follows a cluster through the Docker API, and keeps a [View] of it.
package model

import "time"

// Feed provides views of a cluster.
type Feed interface {
	View() *View
	// Changed returns a channel that is closed when there is a newer view. Call it before View.
	Changed() <-chan struct{}
}

// Kind says what answers at the Docker API.
type Kind string

const (
	Swarm   Kind = "swarm"   // a manager of a swarm: skep daemon or Docker Engine
	Engines Kind = "engines" // skep manage
	Engine  Kind = "engine"  // a single engine without a swarm
)

// View is a cluster at one moment. Everything in it is immutable, and what has not changed is shared
// with the view before: equal pointers mean that nothing about the object has changed.
type View struct {
	Version uint64 // grows with each change
	Kind    Kind
	Name    string // of the API's host
	Server  string // name and version, such as "skep 1.2"
	Problem string // why this view may be out of date; "" if it is current

	Nodes      []*Node      // by name
	Services   []*Service   // by name
	Containers []*Container // by name
	Networks   []*Network   // by name
	Volumes    []*Volume    // by name
	Secrets    []*Secret    // by name
	Configs    []*Secret    // by name
	Events     []*Event     // newest first, at most MaxEvents
}

// MaxEvents is how many events a view keeps.
const MaxEvents = 500

// Node is a machine.
type Node struct {
	ID, Name, Addr string
	Manager        bool
	Leader         bool
	Availability   string // active, pause or drain
	State          string // ready, down, ...
	Message        string // why it is down
	Engine         string // version
	Skep           bool   // run by skep, and not by the engine's own swarm mode
	Platform       string // such as linux/amd64
	Labels         map[string]string
	EngineLabels   map[string]string // set only in a swarm

	CPUs, ReservedCPUs     float64
	Memory, ReservedMemory int64 // bytes

	Tasks []*Task // on this node, those that run or shall run first, then the newest
}

// Service is a service of a swarm.
type Service struct {
	ID, Name, Stack, Image string
	Mode                   string // replicated, global, replicated-job or global-job
	Desired, Running       int    // tasks
	Problem                string // the most frequent reason why tasks are pending or failed; "" if all is well
	Ports                  []string
	Networks               []string // names
	Secrets, Configs       []string // names
	Labels                 map[string]string
	Created, Updated       time.Time
	Update                 *Update // the last one; nil if there was none

	Tasks []*Task // by slot, the newest first

	Completed int // tasks of a job that have done their work
}

// Update is an update or rollback of a service.
type Update struct {
	State              string // updating, paused, completed, rollback_started, ...
	Message            string
	Started, Completed time.Time
	Done, All          int // tasks
}

// Task is one run of a service's container.
type Task struct {
	ID, Name, Image string
	Service         *Service // nil if it is gone; without its tasks, counts and problem, see [View.Service]
	Node            *Node    // nil before it is scheduled; without its tasks and reservations, see [View.Node]
	Container       string   // ID
	State, Desired  string   // as in docker service ps, in lower case
	Message, Error  string
	ExitCode        int
	Created, Since  time.Time // Since is when it reached its state
}

// Container is a container outside of services, or that of a task if its engine reports it.
type Container struct {
	ID, Name, Image string
	Node            string // name; "" on a single engine
	State, Status   string // such as running, "Up 3 minutes (healthy)"
	Task            string // ID
	Stack           string // or project of Compose
	Created         time.Time
}

// Network is a network of the swarm or of an engine.
type Network struct {
	ID, Name, Driver, Scope string
	Subnets                 []string
	UsedBy                  []string // names of services and containers
}

// Volume is a volume of an engine.
type Volume struct {
	Name, Driver, Node string
	UsedBy             []string
}

// Secret is a secret or config. Its content is never read.
type Secret struct {
	ID, Name string
	Created  time.Time
	UsedBy   []string // names of services
}

// Event is something that has happened.
type Event struct {
	Time                   time.Time
	Kind, Action, ID, Name string // such as service, update
	Node                   string // name
	Detail                 string
}
