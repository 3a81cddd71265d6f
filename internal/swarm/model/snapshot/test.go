package snapshot

import (
	"encoding/json"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// TestKind is the kind of the resources that hold a Test, as JSON.
const TestKind = "skep.snapshot-test"

// Test is the test of a snapshot, from before it creates anything until all of that is removed.
type Test struct {
	// Name is that of its stack. Its volumes and paths have it in their names.
	Name string
	// Data has the volumes and paths that it restores, by the IDs of their nodes. Parents has the directories above these
	// that did not exist before.
	Data    map[string][]string
	Parents []string `json:",omitempty"`
	// Alive is the time of its last sign of life.
	Alive    time.Time
	HasEnded bool `json:",omitempty"`
	// Error says why it could not be removed yet.
	Error string `json:",omitempty"`
}

// TestOf returns the test in a resource of TestKind.
func TestOf(stored *swarmv1.Resource) (t Test) {
	_ = json.Unmarshal(stored.GetPayload().GetValue(), &t) // only managers write it
	return t
}
