// Package fit has the scheduler's answers to the question where the tasks of a service fit, and why not elsewhere.
package fit

// Suffix follows /services/ID in the route that returns an Answer. Its parameters select the question:
//
//   - Without any, the answer has the Nodes for one more replica.
//   - With task=ID, which may be repeated, the answer has the Nodes for these waiting tasks.
//   - With nanocpus=N and memory=BYTES, the answer has Waiting for tasks with these reservations.
const Suffix = "/fit"

// MaxRoom is the highest value of Node.Room. It stands for any number of tasks.
const MaxRoom = 1000

// Answer is the body of the route's response.
type Answer struct {
	Nodes []Node
	// Waiting is the number of the service's tasks that would find no node.
	Waiting int
}

// Node says whether a node can take a task. It can if Lacks is empty.
type Node struct {
	ID, Name string
	// Room is the number of such tasks that fit. It is 0 for users that do not see all stacks.
	Room  int
	Lacks []Lack
}

// Lack is one reason why a node cannot take a task.
type Lack struct {
	Kind Kind
	// Needs describes the task, and Has the node, in words for users.
	Needs, Has string
	// Free is the unreserved amount for the kind Resources: nano-CPUs, bytes, or units of a generic resource.
	Free int64
}

// Kind names the setting that causes a Lack.
type Kind string

// The values of Kind.
const (
	Availability Kind = "availability" // the node is paused or drained
	NodeLabel    Kind = "node-label"   // a constraint on a label of the node
	Constraint   Kind = "constraint"   // any other constraint
	Resources    Kind = "resources"
	Other        Kind = "other"
)
