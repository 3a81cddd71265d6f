package receiver

import (
	"errors"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/words"
)

// maxWaiting limits each of the two lists of messages in a Queue. Beyond it, the oldest message is dropped.
const maxWaiting = 30

// Queue has the messages that a receiver has yet to get. It is all that the API shows of a receiver.
//
// Each address of a mail gets each message once, and in order. A message leaves Waiting as soon as one address has it.
// For addresses that the server has refused for now, it moves to Deferred, where it holds up no other address. Later
// messages for those addresses follow it there. An address that is refused for good misses that message, and is tried
// again with the next one.
type Queue struct {
	Name    string
	Waiting []Message `json:",omitempty"`
	// Error and Retry are about the last attempt at a waiting message, or at a heartbeat.
	Error string `json:",omitempty"`
	Retry Retry  `json:",omitzero"`

	// Deferred has the messages that only the addresses in their field To still lack.
	Deferred []Message `json:",omitempty"`
	// Refused has the addresses that their last mail has not reached.
	Refused Refusals `json:",omitempty"`
	// Tested is the time of the last test that Update has applied.
	Tested time.Time `json:",omitzero"`
}

// Attempt is one call of Send that a Queue has asked for.
type Attempt struct {
	Receiver Receiver
	Message  Message

	isDeferred bool // the message is from Deferred, and has one address
}

// Update adapts the queue to its receiver, which may have passed a test or have been replaced.
func (q *Queue) Update(r Receiver) {
	if test := r.LastTest; !test.Time.IsZero() && !test.Time.Equal(q.Tested) {
		// Error stays until the next attempt, because the test may have run on another manager.
		q.Tested = test.Time
		q.Retry = Retry{}
		q.Refused = slices.Clone(test.Refused)
	}
	addresses := r.addresses()
	isGone := func(address string) bool { return !slices.Contains(addresses, address) }
	q.Refused = slices.DeleteFunc(q.Refused, func(r Refusal) bool { return isGone(r.Address) })
	for i := range q.Deferred {
		q.Deferred[i].To = slices.DeleteFunc(q.Deferred[i].To, isGone)
	}
	q.dropFinished()
}

// Add queues a message.
func (q *Queue) Add(m Message) { q.Waiting = appendBounded(q.Waiting, m) }

// Next returns the attempt that is due, if any. For a heartbeat, its message is empty.
func (q *Queue) Next(r Receiver, now time.Time) (Attempt, bool) {
	if r.IsHeartbeat {
		return Attempt{Receiver: r}, q.Retry.isDue(now)
	}
	if len(q.Waiting) > 0 && q.Retry.isDue(now) {
		m := q.Waiting[0]
		m.To = slices.DeleteFunc(r.addresses(), q.isBehind)
		if len(m.To) > 0 || len(q.Deferred) == 0 {
			return Attempt{Receiver: r, Message: m}, true
		}
	}
	for _, m := range q.Deferred {
		for _, address := range m.To {
			refusal, _ := q.Refused.find(address)
			if refusal.Retry.isDue(now) {
				m.To = []string{address}
				return Attempt{Receiver: r, Message: m, isDeferred: true}, true
			}
		}
	}
	return Attempt{}, false
}

// Record takes the results of Send for an attempt. The queue may have changed since Next has returned that attempt.
func (q *Queue) Record(a Attempt, refused Refusals, err error, now time.Time) {
	switch {
	case a.isDeferred:
		q.recordDeferred(a.Message, err, now)
	case err != nil:
		q.recordFailure(a, err, now)
	default:
		q.recordDelivery(a, refused, now)
	}
}

func (q *Queue) recordFailure(a Attempt, err error, now time.Time) {
	limit := maxPause
	if a.Receiver.IsHeartbeat {
		limit = maxHeartbeatPause
	}
	q.Error = describe(err)
	q.Retry = q.Retry.after(err, limit, now)
	// A rejected message must not block later ones. The last one stays, because only an attempt can end the failure.
	if errors.Is(err, ErrRejected) && len(q.Waiting) > 1 && q.isFirst(a.Message) {
		q.Waiting = q.Waiting[1:]
		q.Retry = Retry{}
	}
}

func (q *Queue) recordDelivery(a Attempt, refused Refusals, now time.Time) {
	q.Error = ""
	q.Retry = Retry{}
	if !q.isFirst(a.Message) {
		return
	}
	rest := q.Waiting[0]
	q.Waiting = q.Waiting[1:]
	for _, address := range a.Receiver.addresses() {
		refusal, isRefused := refused.find(address)
		isSkipped := !slices.Contains(a.Message.To, address)
		if isSkipped || refusal.IsTemporary {
			rest.To = append(rest.To, address)
		}
		if isRefused {
			q.refuse(refusal, now)
		} else if !isSkipped {
			q.accept(address)
		}
	}
	if len(rest.To) > 0 {
		q.Deferred = appendBounded(q.Deferred, rest)
	}
}

func (q *Queue) recordDeferred(m Message, err error, now time.Time) {
	address := m.To[0]
	if err == nil {
		q.accept(address)
		q.finish(m, address)
		return
	}
	refusal := Refusal{Address: address, Reason: describe(err), IsTemporary: !errors.Is(err, ErrRejected)}
	if refused, ok := errors.AsType[Refusals](err); ok && len(refused) == 1 {
		refusal = refused[0]
	}
	q.refuse(refusal, now)
	if !refusal.IsTemporary {
		q.finish(m, address)
	}
}

func (q *Queue) accept(address string) {
	q.Refused = slices.DeleteFunc(q.Refused, func(r Refusal) bool { return r.Address == address })
}

func (q *Queue) refuse(refusal Refusal, now time.Time) {
	i := slices.IndexFunc(q.Refused, func(r Refusal) bool { return r.Address == refusal.Address })
	if i < 0 {
		i = len(q.Refused)
		q.Refused = append(q.Refused, Refusal{})
	}
	refusal.Retry = q.Refused[i].Retry.after(nil, maxPause, now)
	q.Refused[i] = refusal
}

// finish removes an address from the oldest deferred copy of a message.
func (q *Queue) finish(m Message, address string) {
	for i, deferred := range q.Deferred {
		if deferred.Text == m.Text && slices.Contains(deferred.To, address) {
			q.Deferred[i].To = slices.DeleteFunc(deferred.To, func(to string) bool { return to == address })
			break
		}
	}
	q.dropFinished()
}

func (q *Queue) dropFinished() {
	q.Deferred = slices.DeleteFunc(q.Deferred, func(m Message) bool { return len(m.To) == 0 })
}

// isFirst reports whether a message is the first that waits.
func (q *Queue) isFirst(m Message) bool { return len(q.Waiting) > 0 && q.Waiting[0].Text == m.Text }

// isBehind reports whether an address has deferred messages.
func (q *Queue) isBehind(address string) bool {
	return slices.ContainsFunc(q.Deferred, func(m Message) bool { return slices.Contains(m.To, address) })
}

func appendBounded(messages []Message, m Message) []Message {
	excess := max(0, len(messages)+1-maxWaiting)
	return append(messages[excess:], m)
}

func describe(err error) string { return words.Shorten(words.Printable(err.Error()), 200) }
