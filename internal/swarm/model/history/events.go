package history

import (
	"encoding/json"
	"fmt"
	"iter"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// EventsKind is the kind of the resources with the events of a stack. Each has a JSON array, newest first.
	EventsKind = "skep.stack-events"
	// MaxEvents is the number of events that are kept for a stack.
	MaxEvents = 10
)

// EventsName returns the name of the resource with the events of a stack.
func EventsName(stack string) string { return EventsKind + "/" + stack }

// Event is a change of the place or the content of a stack's data. The leader stores it together with that change.
// Restores of snapshots are deploys instead.
type Event struct {
	// ID identifies the operation.
	ID   string
	Kind EventKind
	Time time.Time
	// From and To are hostnames. From is empty if the data had no home.
	From string `json:",omitempty"`
	To   string
	// IsAutomatic is set unless a user has named the data in a command.
	IsAutomatic bool `json:",omitempty"`
	// LostAfter is set for a failover that has given writes up. The data has none from after that time.
	LostAfter time.Time `json:",omitzero"`
}

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	Failover EventKind = "failover"
	Move     EventKind = "move"
	Import   EventKind = "import"
)

// Text returns the event for people, without its time.
func (e Event) Text() string {
	if e.Kind == Import {
		return "import of data on " + e.To
	}
	text := fmt.Sprintf("%s from %s to %s", e.Kind, e.From, e.To)
	switch {
	case e.Kind != Failover:
		return text
	case e.LostAfter.IsZero():
		return text + "; no write was lost"
	}
	return text + "; the writes after " + e.LostAfter.UTC().Format(time.DateTime) + " UTC were lost"
}

// EventsOf returns the events in a resource, which may be nil.
func EventsOf(resource *swarmv1.Resource) (events []Event) {
	_ = json.Unmarshal(resource.GetPayload().GetValue(), &events) // without a resource, there are none
	return events
}

// Entry is a deploy or an event.
type Entry struct {
	Time time.Time
	// One of these is nil.
	Deploy *Deploy
	Event  *Event
}

// Entries yields the deploys and the events, newest first.
func (h History) Entries() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		deploys := h.Deploys
		events := h.Events
		for len(deploys)+len(events) > 0 {
			var next Entry
			if len(events) == 0 || len(deploys) > 0 && deploys[0].Time.After(events[0].Time) {
				next = Entry{Time: deploys[0].Time, Deploy: &deploys[0]}
				deploys = deploys[1:]
			} else {
				next = Entry{Time: events[0].Time, Event: &events[0]}
				events = events[1:]
			}
			if !yield(next) {
				return
			}
		}
	}
}

// Text returns the entry in one line, without its time.
func (e Entry) Text() string {
	if e.Event != nil {
		return e.Event.Text()
	}
	d := e.Deploy
	what := "deploy"
	if d.Restores != 0 {
		what = fmt.Sprintf("rollback to %d", d.Restores)
	} else if len(d.Changes) > 0 && d.Changes[0].Action == RestoreAction && len(d.Changes[0].Fields) > 0 {
		what = "restore of " + d.Changes[0].Fields[0]
	}
	return fmt.Sprintf("deploy %d: %s, %s", d.Number, what, d.Outcome)
}

// RestoreAction is the Action of the changes that the restore of a snapshot makes. Their only field names the snapshot.
const RestoreAction = "restore"
