// Package agent is the node's side of the session with the managers. It registers the node, sends
// heartbeats, passes on what the managers send about the swarm, and runs the tasks assigned to
// the node with an executor. While no manager can be reached it keeps retrying, with a backoff
// that protects the managers from overload.
//
// Tasks outlive sessions and agents. Only a manager's assignment stops a task: neither the loss
// of all managers nor that of the agent does, and a restarted agent takes over the tasks that it
// finds.
package agent
