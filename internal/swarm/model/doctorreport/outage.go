package doctorreport

import (
	"fmt"
	"time"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Outage is a stack, or a service outside of stacks, that is down because its data is away.
type Outage struct {
	Name      string
	IsService bool `json:",omitempty"`
	// Cause is a clause, such as "its data is on n1, which is down".
	Cause string
	// To is the hostname of the node on which it returns by itself. It is empty if it waits for a user, or for its home.
	To string `json:",omitempty"`
	// ReturnsIn estimates the time until its tasks start there. It is zero if they are starting.
	ReturnsIn time.Duration `json:",omitempty"`
	// LostAfter is the time of the data with which it returns. It is zero if no write is known to be lost.
	LostAfter time.Time `json:",omitzero"`
	// Ways are the ways out if To is empty.
	Ways volumestatus.Ways `json:",omitempty"`
}

// Headline says what is down, and when it returns.
func (o Outage) Headline() string {
	switch {
	case o.To == "":
		return fmt.Sprintf("%s is down, and does not return by itself: %s.", o.Name, o.Cause)
	case o.ReturnsIn == 0:
		return fmt.Sprintf("%s is down, and is starting on %s now: %s.", o.Name, o.To, o.Cause)
	}
	return fmt.Sprintf("%s is down, and returns on %s in about %s: %s.", o.Name, o.To, words.Duration(o.ReturnsIn), o.Cause)
}

// Detail is a line after the headline. Its text ends with a colon if a command follows.
type Detail struct{ Text, Command string }

// Details says what will be lost, and what to do.
func (o Outage) Details() (all []Detail) {
	start := "You can "
	for _, w := range o.Ways {
		end := "."
		if w.Command != "" {
			end = ":"
		}
		all = append(all, Detail{start + w.Text + end, w.Command})
		start = "Or "
	}
	if o.To == "" {
		return all
	}
	if !o.LostAfter.IsZero() {
		all = append(all, Detail{Text: "The writes after " + o.LostAfter.UTC().Format(time.DateTime) + " UTC will be missing."})
	}
	return append(all, Detail{Text: "There is nothing to do."})
}
