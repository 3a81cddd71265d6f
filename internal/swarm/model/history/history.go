// Package history has the record of a stack's deploys: its API, its stored format, and the rules for which deploys are
// kept and where a rollback leads. The package is PURE.
package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

const (
	// StacksPath is the prefix of all routes of the history.
	StacksPath = "/skep/stacks"
	// ImageParameter has the number of a deploy in a request that creates or updates a service. The name of the
	// service's image then means what it did in that deploy.
	ImageParameter = "imageOfDeploy"
	// KeepRunParameter is 1 in a request that updates or removes a service, and must not end a job's run that has
	// begun. The status is 409 while it could.
	KeepRunParameter = "keepRun"
	// Length is the number of deploys that are kept; see [History.Expired].
	Length = 5
)

// Path returns the route of a stack's history. GET returns a [History], and POST begins a [Deploy]. At PATH/NUMBER, GET
// returns a [Release], and POST takes an [End].
func Path(stack string) string { return StacksPath + "/" + stack + "/deploys" }

// History is what a stack's viewers may know of its deploys. Fields are only added, here and in the types below.
type History struct {
	Deploys []Deploy // newest first
	// Events are newest first.
	Events []Event `json:",omitempty"`
	// InUse has the IDs of the networks, secrets and configs that rollbacks need.
	InUse []string `json:",omitempty"`
}

// Deploy is one deploy or rollback. The manager sets Number, Time and User; the rest is the client's report.
type Deploy struct {
	Number  int
	Time    time.Time
	User    string
	Outcome Outcome
	// Restores is the number of the deploy that a rollback goes back to, or else 0.
	Restores int      `json:",omitempty"`
	Changes  []Change `json:",omitempty"`
}

// Lines returns the changes for people. Those of a deploy that has not succeeded are only its plan.
func (d Deploy) Lines() (lines []string) {
	if d.Restores != 0 {
		lines = append(lines, fmt.Sprintf("back to deploy %d", d.Restores))
	}
	for _, c := range d.Changes {
		if d.Outcome == OK {
			lines = append(lines, c.String())
		} else {
			lines = append(lines, "planned: "+c.String())
		}
	}
	return lines
}

// Outcome is how a deploy has ended.
type Outcome string

// The outcomes. Only a deploy that is OK can be restored.
const (
	Unfinished Outcome = "unfinished" // it is in progress, or its client has ended early
	OK         Outcome = "ok"
	Failed     Outcome = "failed"
	RolledBack Outcome = "rolled back" // it has failed, and was undone at once
)

// Change is what a deploy plans for a service. It has no value that viewers may not see.
type Change struct {
	Service string
	Action  string   // as in a plan
	Image   string   `json:",omitempty"` // set if it is new
	Fields  []string `json:",omitempty"` // other fields, such as Env
}

// String returns the change for people, such as "update shop_web (web:2, Env)".
func (c Change) String() string {
	details := c.Fields
	if name, _, _ := strings.Cut(c.Image, "@"); name != "" {
		details = append([]string{name}, details...)
	}
	if len(details) == 0 {
		return c.Action + " " + c.Service
	}
	return fmt.Sprintf("%s %s (%s)", c.Action, c.Service, strings.Join(details, ", "))
}

// End is a client's report that its deploy has ended.
type End struct {
	Outcome Outcome
	// Services has the services that a rollback restores, each with those that are deployed before it.
	Services map[string][]string `json:",omitempty"`
}

// Release is what a rollback to a deploy restores.
type Release struct {
	Number   int
	Services []Service
	// Notes say what does not go back.
	Notes []string `json:",omitempty"`
	// Versions has the version that each secret and config had, by ID.
	Versions map[string]uint64 `json:",omitempty"`
}

// Service is a service of a release.
type Service struct {
	Spec  swarm.ServiceSpec // it has the names of networks, not their IDs
	After []string          `json:",omitempty"`
	Image ImageState        `json:",omitempty"`
}

// ImageState says what a rollback does about an image. It is empty if the spec says all.
type ImageState string

// The states of images.
const (
	ImageReplaced   ImageState = "replaced"   // the service has another image of the same name now
	ImageLost       ImageState = "lost"       // it is from no registry, and no node that answers has it
	ImageUnresolved ImageState = "unresolved" // the managers never knew which image the name meant
)

// Find returns the deploy with a number.
func (h History) Find(number int) (Deploy, bool) {
	i := slices.IndexFunc(h.Deploys, func(d Deploy) bool { return d.Number == number })
	if i < 0 {
		return Deploy{}, false
	}
	return h.Deploys[i], true
}

// Previous returns the number of the deploy that a rollback goes to by default, or 0 if there is none. That is the last
// good one before what the stack runs. It is never one that an earlier rollback has left.
func (h History) Previous() int {
	isDisturbed := false // a deploy has failed since the last good one
	for _, d := range h.Deploys {
		switch {
		case d.Outcome == OK && isDisturbed:
			return d.Number
		case d.Outcome == OK && d.Restores != 0:
			return h.goodBefore(d.Restores)
		case d.Outcome == OK:
			return h.goodBefore(d.Number)
		case d.Restores != 0: // the user has not got there yet
			return d.Restores
		case d.Outcome != RolledBack:
			isDisturbed = true
		}
	}
	return 0
}

// goodBefore returns the number of the last good deploy before the release of another one, or 0.
func (h History) goodBefore(number int) int {
	for _, d := range h.Deploys {
		switch {
		case d.Number == number && d.Restores != 0:
			number = d.Restores
		case d.Number < number && d.Outcome == OK:
			return d.Number
		}
	}
	return 0
}

// Expired returns the numbers of the deploys that are not kept. The last five are kept, and the last five good ones.
func (h History) Expired() (numbers []int) {
	good := 0
	for i, d := range h.Deploys {
		if d.Outcome == OK {
			good++
		}
		if i >= Length && (d.Outcome != OK || good > Length) {
			numbers = append(numbers, d.Number)
		}
	}
	return numbers
}
