package receiver_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
	"github.com/skep/skep/internal/testing/longtest"
)

// mailbox drives a queue against a simulated mail server.
type mailbox struct {
	receiver receiver.Receiver
	queue    receiver.Queue
	now      time.Time
	codes    map[string]int // the reply to each address; 0 accepts it
	got      map[string][]string
}

func newMailbox() *mailbox {
	return &mailbox{
		receiver: receiver.Receiver{URL: "smtp://mail?from=skep@x&to=ana@x,bob@x,eve@x"},
		codes:    map[string]int{},
		got:      map[string][]string{},
	}
}

func (b *mailbox) send(m receiver.Message) (receiver.Refusals, error) {
	var refused receiver.Refusals
	for _, address := range m.To {
		if code := b.codes[address]; code != 0 {
			refused = append(refused, receiver.Refusal{Address: address, Reason: fmt.Sprint(code), IsTemporary: code < 500})
		}
	}
	if len(refused) == len(m.To) {
		return nil, refused
	}
	if m.Text == "spam" {
		return nil, receiver.ErrRejected
	}
	for _, address := range m.To {
		if b.codes[address] == 0 {
			b.got[address] = append(b.got[address], m.Text)
		}
	}
	return refused, nil
}

// run adds messages, and then makes a round every 15 seconds.
func (b *mailbox) run(d time.Duration, texts ...string) {
	for _, text := range texts {
		b.queue.Add(receiver.Message{Text: text})
	}
	b.queue.Update(b.receiver)
	for range d / (15 * time.Second) {
		if attempt, isDue := b.queue.Next(b.receiver, b.now); isDue {
			refused, err := b.send(attempt.Message)
			b.queue.Record(attempt, refused, err, b.now)
		}
		b.now = b.now.Add(15 * time.Second)
	}
}

// want compares the mail of each address, and the refused addresses.
func (b *mailbox) want(t *testing.T, want string) {
	t.Helper()
	got := fmt.Sprint(b.got)
	for _, refusal := range b.queue.Refused {
		got += " " + refusal.Address + "=" + refusal.Reason
	}
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestQueue_triesAClosedAddressAgainWithTheNextMessage(t *testing.T) {
	b := newMailbox()
	b.codes["bob@x"] = 550
	b.run(time.Minute, "1", "2")
	clear(b.codes)
	b.run(time.Hour)
	b.want(t, "map[ana@x:[1 2] eve@x:[1 2]] bob@x=550")
	b.run(time.Minute, "3")
	b.want(t, "map[ana@x:[1 2 3] bob@x:[3] eve@x:[1 2 3]]")
}

func TestQueue_letsNoDeferredAddressHoldUpAnother(t *testing.T) {
	b := newMailbox()
	b.codes["ana@x"] = 452
	b.codes["bob@x"] = 450
	b.run(30*time.Second, "1", "2")
	b.want(t, "map[eve@x:[1 2]] ana@x=452 bob@x=450")
	delete(b.codes, "bob@x")
	b.run(5 * time.Minute)
	b.want(t, "map[bob@x:[1 2] eve@x:[1 2]] ana@x=452")
}

func TestQueue_givesEachAddressEachMessageOnceAndInOrder(t *testing.T) {
	addresses := []string{"ana@x", "bob@x", "eve@x"}
	longtest.Check(t, func(t *rapid.T) {
		b := newMailbox()
		var sent []string
		for i := range rapid.IntRange(1, 20).Draw(t, "messages") {
			for _, address := range addresses {
				b.codes[address] = rapid.SampledFrom([]int{0, 450}).Draw(t, address)
			}
			sent = append(sent, fmt.Sprint(i))
			b.run(time.Duration(rapid.IntRange(0, 5).Draw(t, "rounds"))*15*time.Second, sent[i])
		}
		clear(b.codes)
		b.run(40 * time.Minute)
		for _, address := range addresses {
			if !slices.Equal(b.got[address], sent) {
				t.Errorf("%s got %v", address, b.got[address])
			}
		}
		if len(b.queue.Refused) > 0 || b.queue.Error != "" {
			t.Errorf("the queue still fails: %+v", b.queue)
		}
	})
}

func TestQueue_forgetsAnAddressThatWasRemoved(t *testing.T) {
	b := newMailbox()
	b.codes["bob@x"] = 450
	b.run(time.Minute, slices.Repeat([]string{"1"}, 40)...)
	b.run(time.Hour, slices.Repeat([]string{"2"}, 40)...)
	if n := len(b.queue.Deferred); n != 30 {
		t.Errorf("%d messages are deferred", n)
	}
	b.receiver.URL = strings.Replace(b.receiver.URL, "bob@x,", "", 1)
	b.queue.Update(b.receiver)
	if len(b.queue.Deferred) > 0 || len(b.queue.Refused) > 0 {
		t.Errorf("got %+v", b.queue)
	}
}

func TestQueue_letsNoRejectedMessageBlockLaterOnes(t *testing.T) {
	b := newMailbox()
	b.run(time.Hour, "spam")
	if b.queue.Error == "" {
		t.Error("the rejection is not reported")
	}
	b.run(16*time.Minute, "1")
	b.want(t, "map[ana@x:[1] bob@x:[1] eve@x:[1]]")
}

func TestQueue_pausesLongerAfterEachFailure(t *testing.T) {
	for _, c := range []struct {
		isHeartbeat bool
		err         error
		want        string
	}{
		{false, errors.New("down"), "[15s 30s 1m0s 2m0s 4m0s 8m0s 15m0s 15m0s]"},
		{true, errors.New("down"), "[15s 30s 1m0s 1m0s 1m0s 1m0s 1m0s 1m0s]"},
		{false, &receiver.StatusError{RetryAfter: 3 * time.Minute}, "[3m0s 3m0s 3m0s 3m0s 4m0s 8m0s 15m0s 15m0s]"},
		{false, &receiver.StatusError{RetryAfter: 99 * time.Hour}, "[1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s]"},
	} {
		to := receiver.Receiver{URL: "https://example.com", IsHeartbeat: c.isHeartbeat}
		q := receiver.Queue{Waiting: []receiver.Message{{Text: "1"}}}
		var times []time.Time
		for now := time.Unix(0, 0); len(times) < 9; now = now.Add(15 * time.Second) {
			if attempt, isDue := q.Next(to, now); isDue {
				q.Record(attempt, nil, c.err, now)
				times = append(times, now)
			}
		}
		var pauses []time.Duration
		for i, next := range times[1:] {
			pauses = append(pauses, next.Sub(times[i]))
		}
		if got := fmt.Sprint(pauses); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestQueue_ignoresAPauseFromAWrongClock(t *testing.T) {
	b := newMailbox()
	b.queue.Retry = receiver.Retry{Failures: 1, Due: b.now.Add(24 * time.Hour)}
	b.run(time.Minute, "1")
	b.want(t, "map[ana@x:[1] bob@x:[1] eve@x:[1]]")
}
