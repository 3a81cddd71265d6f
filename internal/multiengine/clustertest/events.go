package clustertest

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/testing/enginetest"
)

// SeenEvent is an event as clients receive it.
type SeenEvent struct {
	Type, Action, From string
	Actor              struct {
		ID         string
		Attributes map[string]string
	}
	Node map[string]string
	Raw  string `json:"-"`
}

func (e SeenEvent) String() string { return e.Node["Name"] + ":" + e.Action + ":" + e.Actor.ID }

// EventStream is a client that receives events until the end of the test.
type EventStream struct {
	t    *testing.T
	Got  chan SeenEvent
	Stop context.CancelFunc
	done chan error // what Events returned
}

// Listen returns when the client receives all events from now on.
func Listen(t *testing.T, c *multiengine.Cluster, o events.Options) *EventStream {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	l := &EventStream{t, make(chan SeenEvent, 100_000), cancel, make(chan error, 1)}
	before := c.Reporter.Info().NEventsListener
	go func() {
		l.done <- c.Broker.Events(ctx, o, func() {}, func(raw json.RawMessage) error {
			ev := Decode[SeenEvent](t, raw)
			ev.Raw = string(raw)
			l.Got <- ev
			return nil
		})
	}()
	t.Cleanup(func() {
		cancel()
		<-l.done
		l.done <- nil
	})
	if o.Until.IsZero() {
		enginetest.Eventually(t, "it listens", func() bool { return c.Reporter.Info().NEventsListener > before })
	}
	return l
}

// Next returns the next n events.
func (l *EventStream) Next(n int) (events []string) {
	l.t.Helper()
	for range n {
		select {
		case ev := <-l.Got:
			events = append(events, ev.String())
		case <-time.After(20 * time.Second):
			l.t.Fatalf("no more events after %v", events)
		}
	}
	return events
}

// End waits until Events returns, and returns the remaining events.
func (l *EventStream) End() (events []string, err error) {
	err = <-l.done
	l.done <- err
	for len(l.Got) > 0 {
		events = append(events, (<-l.Got).String())
	}
	return events, err
}
