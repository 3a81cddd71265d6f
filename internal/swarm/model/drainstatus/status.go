// Package drainstatus has the path and the JSON type of the routes of skep drain, for their server and their clients.
// Fields are only added.
package drainstatus

// Path is the route of drains. A GET of Path/ID returns the Status of a node. A POST of Path drains the node that
// gets the request, because its machine shuts down.
const Path = "/skep/drain"

// Status describes the drain of a node, in sentences for users.
type Status struct {
	// Drained is set if the node's availability is drain.
	Drained bool
	// Risks has the harm that a user may accept, and Immovable the data that a drain could not move. What needs
	// the node's answers about its data is there only on request.
	Risks, Immovable []string
	// Effects says what a drain would do with each task of the node. It comes with the risks that need a request, and
	// describes a drain with --keep-data unless Immovable was requested too.
	Effects []string
	// Moving has all that is under way.
	Moving []string
	// Blocked has the replicas with data that was to move, and does not.
	Blocked []string
	// Left has notes for the end, such as the replicas that wait for the node's return and the data that stays on it.
	Left []string
}
