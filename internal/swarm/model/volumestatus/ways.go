package volumestatus

import (
	"cmp"
	"slices"
	"strings"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Way is a way out for data that tasks cannot get. The managers offer it only while its own checks pass.
type Way struct {
	Kind WayKind
	// Text says what the user does, and what is lost by that.
	Text string
	// Command is empty for the kind Repair.
	Command string `json:",omitempty"`
}

// WayKind is the kind of a Way.
type WayKind string

// The kinds of ways out.
const (
	Repair   WayKind = "repair" // work on a machine, such as starting it
	MoveData WayKind = "move"
	Failover WayKind = "failover"
	UseCopy  WayKind = "use"
	Restore  WayKind = "restore" // of a snapshot
	Import   WayKind = "import"
	GiveUp   WayKind = "give-up"
)

// Ways are alternatives, the least lossy first.
type Ways []Way

// Has reports whether one of the ways is of a kind.
func (ways Ways) Has(kind WayKind) bool {
	return slices.ContainsFunc(ways, func(w Way) bool { return w.Kind == kind })
}

func (ways Ways) String() string {
	var texts []string
	for _, w := range ways {
		texts = append(texts, strings.TrimSuffix(w.Text+": "+w.Command, ": "))
	}
	return strings.Join(texts, "; or ")
}

// Sentence returns the ways as a sentence. It has no period, which would be copied with the last command.
func (ways Ways) Sentence() string {
	return "You can " + cmp.Or(ways.String(), "see the ways out with docker service ps --no-trunc SERVICE")
}

// Problem returns why no task can get the data, in words that follow "the data". It returns "" if tasks can.
func (v *Volume) Problem() string {
	switch {
	case v.State == localvolume.Ambiguous:
		return "is on several nodes"
	case !v.IsLost(), v.Current.Node.String() == "":
		return ""
	case v.State == localvolume.Missing:
		return "has vanished from " + v.Current.Node.String()
	case v.Current.Node.Removed:
		return "is on " + v.Current.Node.String() + ", which was removed from the swarm"
	}
	return "is on " + v.Current.Node.String() + ", which is down"
}
