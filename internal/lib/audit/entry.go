package audit

import (
	"net/http"
	"strings"
	"time"
)

// Entry is a client's request, or one that a manager has sent to an engine for it. Only the latter has a Node, and
// only the former an Outcome. Programs of users read the fields: add to them, but do not change them.
type Entry struct {
	Time   time.Time `json:"time"`
	User   string    `json:"user"`
	Method string    `json:"method"`
	Path   string    `json:"path"` // without the API version and the query
	Node   string    `json:"node"`
	Status int       `json:"status,omitempty"` // HTTP status; 0 without a response
	// Error says what the status does not. It is never the text of a response, which may quote the request.
	Error string `json:"error,omitempty"`

	Request string  `json:"request,omitempty"` // the same in all entries of a client's request
	Outcome Outcome `json:"outcome,omitempty"`
	Via     Via     `json:"via,omitempty"`
	// Container is the ID of the container in which the client runs, and Task the name of its task.
	Container string `json:"container,omitempty"`
	Task      string `json:"task,omitempty"`

	Object string `json:"object,omitempty"` // its kind, such as service
	Name   string `json:"name,omitempty"`   // of the object; its ID if the client has used that
	ID     string `json:"id,omitempty"`
	Target string `json:"target,omitempty"` // a second object or a new name, such as the container of an exec
	// Settings are the values that an update of a node or of the swarm asks for, as far as they concern access.
	Settings string `json:"settings,omitempty"`

	Effect Effect `json:"-"`
}

// Outcome is how a request has ended.
type Outcome string

// Outcomes of requests.
const (
	Started     Outcome = "started" // it has not ended yet; another entry follows
	OK          Outcome = "ok"
	Failed      Outcome = "failed"
	Denied      Outcome = "denied"
	Ended       Outcome = "ended"       // a raw stream, whose content is not read
	Interrupted Outcome = "interrupted" // the response is incomplete; the request may have had its effect
)

// Via is the way by which a request has arrived.
type Via string

// Ways of requests.
const (
	ViaAPI      Via = "api"      // an address of --host
	ViaTasks    Via = "tasks"    // the socket that tasks mount
	ViaManagers Via = "managers" // the connection of a manager to this node's engine
	ViaControl  Via = "control"  // a manager's control socket
	ViaNodes    Via = "nodes"    // a manager's port for nodes
)

// Effect is what a request does if it succeeds.
type Effect int

// Effects of requests.
const (
	Change      Effect = iota
	Read               // changes nothing
	Credentials        // changes nothing, but returns or checks credentials, or files that may contain some
)

// class is a group of entries that share a budget.
type class int

const (
	changes class = iota // have no budget
	reads
	credentials
	failures // also requests without a response so far: they may still be refused
)

func (e Entry) class() class {
	switch {
	case e.Effect == Read && e.Outcome != Denied:
		return reads
	case e.Status == 0 || e.Status >= http.StatusMultipleChoices:
		return failures
	case e.Effect == Credentials:
		return credentials
	}
	return changes
}

// maxText is the length in bytes at which the texts of an entry are shortened. The longest name of an image, with
// a tag, fits into a path of this length.
const maxText = 400

// shortened returns the entry without the middle of long texts. The end of a path is its operation.
func (e Entry) shortened() Entry {
	for _, text := range []*string{&e.User, &e.Method, &e.Path, &e.Node, &e.Error, &e.Task, &e.Name, &e.ID, &e.Target} {
		if s := *text; len(s) > maxText {
			*text = strings.ToValidUTF8(s[:maxText/2]+"…"+s[len(s)-maxText/2:], "")
		}
	}
	return e
}
