package history

import (
	"time"
)

const (
	// TicketKind is the kind of the resources with a Ticket. Each has the label of its stack.
	TicketKind = "skep.deploy-ticket"
	// TicketLease is how long a ticket stays in its queue without a renewal.
	TicketLease = 30 * time.Second
)

// QueuePath returns the route of the queue in which the deploys of a stack take turns. POST adds a [Ticket]. At PATH/ID,
// PUT renews the ticket and returns those ahead of it, and DELETE removes it.
func QueuePath(stack string) string { return StacksPath + "/" + stack + "/queue" }

// Ticket is the place of a deploy in the queue of its stack. The deploy may begin when no ticket is ahead.
type Ticket struct {
	ID   string
	User string
	Time time.Time // of its creation
}
