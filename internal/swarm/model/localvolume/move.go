package localvolume

import "time"

// Move is the operation that makes other data current: a copy of the home's data, a standby, or data that a request has
// staged. docs/design/replacing-data.md has its steps. All volumes of an operation have a Move with the same ID, and
// become current in one transaction. The JSON names and values in this file are stored, and must not change.
type Move struct {
	ID   string   `json:"id"`
	Kind MoveKind `json:"kind,omitempty"`
	// To is the node that gets the volume. Only the volumes of a restore may go to different nodes.
	To    Node      `json:"to"`
	Phase MovePhase `json:"phase"`
	// Automatic is set if no user has asked for it. Settings.MoveLimit applies then.
	Automatic bool `json:"automatic,omitempty"`
	// Cause is set for a failover from a home that may be alive.
	Cause FailoverCause `json:"cause,omitempty"`
	// Replace allows the move to replace any data on the target.
	Replace bool `json:"replace,omitempty"`
	// Standby is the ID of the standby on the target that gets installed, or empty. It has no meaning if the data is staged.
	Standby string `json:"standby,omitempty"`
	// Copied and Size are the progress of all volumes of the move, in bytes. Size is an estimate.
	Copied int64 `json:"copied,omitempty"`
	Size   int64 `json:"size,omitempty"`
}

// MoveKind says where the data of a Move comes from.
type MoveKind string

// The kinds of moves. An import and a restore also have a Handover.
const (
	PlainMove    MoveKind = ""         // from the home, perhaps through its standby
	FailoverMove MoveKind = "failover" // from the standby of a home that is lost
	ImportMove   MoveKind = "import"   // from an archive, or from an older copy
	RestoreMove  MoveKind = "restore"  // from a snapshot
)

func (k MoveKind) String() string {
	if k == PlainMove {
		return "move"
	}
	return string(k)
}

// IsFailover reports whether m is a failover. m may be nil.
func (m *Move) IsFailover() bool { return m != nil && m.Kind == FailoverMove }

// FailoverCause says why a standby takes over.
type FailoverCause string

// The causes of a failover. Only a failover with the cause HomeLost is undone if the home returns.
const (
	HomeLost        FailoverCause = ""        // the home is down or removed
	BrokenDisk      FailoverCause = "disk"    // it reports lasting I/O errors, or a read-only disk
	UnsteadyNetwork FailoverCause = "network" // it keeps losing its contact to the managers
	NoEngine        FailoverCause = "engine"  // a task must be started there, and its engine does not answer
	UserRequest     FailoverCause = "user"    // a user has asked for it while the home was up
)

// StopsHome reports whether an operation stops the tasks at the home. m may be nil.
func (m *Move) StopsHome() bool { return m != nil && (m.Kind != FailoverMove || m.Cause != HomeLost) }

// Activity returns the words that follow "volume NAME is".
func (m *Move) Activity() string {
	switch m.Kind {
	case FailoverMove:
		return "being replaced by its standby on " + m.To.String()
	case ImportMove:
		return "being imported on " + m.To.String()
	case RestoreMove:
		return "being restored on " + m.To.String()
	default:
		return "being moved to " + m.To.String()
	}
}

// MovePhase is the step that a move has reached.
type MovePhase string

// The phases of a move, in order.
const (
	Checking   MovePhase = "checking" // tasks still run, and most data is copied
	Stopping   MovePhase = "stopping"
	Copying    MovePhase = "copying"
	Installing MovePhase = "installing"
)

// MoveResult is how a plain move has ended, or why a failover was undone.
type MoveResult struct {
	ID   string    `json:"id"`
	Kind MoveKind  `json:"kind,omitempty"`
	From Node      `json:"from"`
	To   Node      `json:"to"`
	At   time.Time `json:"at"`
	// Error says why the move was undone. It is empty if the move has succeeded.
	Error     string        `json:"error,omitempty"`
	Automatic bool          `json:"automatic,omitempty"`
	Cause     FailoverCause `json:"cause,omitempty"`
	// Retries counts the moves that failed shortly before this one did.
	Retries uint `json:"retries,omitempty"`
	// Unfit has the IDs of the targets that recent automatic moves failed on. It is empty if the failure
	// does not depend on the target.
	Unfit []string `json:"unfit,omitempty"`
}

// LastPlainMove returns the result of the last move if that was a plain one, or else nil. A failure counts only while the
// data is where that move has left it: its error may advise the removal of a copy that is the current one by now.
func (r *Record) LastPlainMove() *MoveResult {
	last := r.LastMove
	if last == nil || last.Kind != PlainMove || last.Error != "" && last.From.ID != r.Node.ID {
		return nil
	}
	return last
}

// Displaces reports whether a move needs the tasks that mount the volume on a node to stop. r may be nil.
//
// A failover from a lost home leaves its tasks alone: if the home returns in time, they go on.
func (r *Record) Displaces(nodeID string) bool {
	if r == nil || r.Move == nil || r.Move.Phase == Checking {
		return false
	}
	return nodeID == r.Move.To.ID || (nodeID == r.Node.ID && r.Move.StopsHome())
}
