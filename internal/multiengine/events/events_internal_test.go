package events

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

func madeEvent(t testing.TB, i int) engine.Event {
	ev, err := engine.ParseEvent(fmt.Appendf(nil, `{"Type":"container","Action":"start","Actor":{"ID":"c%d"},"time":%d}`, i, i))
	if err != nil {
		t.Fatal(err)
	}
	return ev
}

func TestEvents_slowSubscriberIsDisconnectedWithoutDelayingOthers(t *testing.T) {
	b := New(&state.Cluster{})
	e := new(engine.Engine)
	slow, quick := make(chan error, 1), make(chan int, 2*subscriberQueueSize)
	arrived, goOn := make(chan struct{}), make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	got := 0
	go func() {
		slow <- b.Events(ctx, Options{}, func() {}, func(json.RawMessage) error {
			if got++; got == 1 {
				close(arrived)
				<-goOn
			}
			return nil
		})
	}()
	go func() {
		_ = b.Events(ctx, Options{}, func() {}, func(json.RawMessage) error {
			quick <- 1
			return nil
		})
	}()
	for n, _ := b.Backlog(); n < 2; n, _ = b.Backlog() {
		runtime.Gosched() // until both have subscribed
	}
	const all = subscriberQueueSize + 100
	for i := range all {
		b.EngineEvent(e, madeEvent(t, i))
		if i == 0 {
			<-arrived
		}
		<-quick // a fast subscriber gets all events
	}
	close(goOn)
	if err := <-slow; !errors.Is(err, errLagged) || err.Error() != "events were lost: more than 10000 were queued; reconnect with since" {
		t.Errorf("after %d events: %v", got, err)
	}
	if got > subscriberQueueSize+1 {
		t.Errorf("%d events of a queue of %d", got, subscriberQueueSize)
	}
}

func TestBroker_limitsEventsByNumberAndAge(t *testing.T) {
	b := New(&state.Cluster{})
	e := new(engine.Engine)
	for i := range 3 * maxEngineEvents {
		b.EngineEvent(e, madeEvent(t, i))
		if len(b.engineEvents) > maxEngineEvents {
			t.Fatalf("%d are kept", len(b.engineEvents))
		}
	}
	if first, last := b.engineEvents[0].decode().Actor.ID, b.engineEvents[len(b.engineEvents)-1].decode().Actor.ID; first != fmt.Sprint("c", 2*maxEngineEvents) || last != fmt.Sprint("c", 3*maxEngineEvents-1) {
		t.Errorf("from %s to %s", first, last)
	}
	for i := range b.engineEvents[:maxEngineEvents/2] {
		b.engineEvents[i].at = time.Now().Add(-engineEventTTL - time.Second)
	}
	b.EngineEvent(e, madeEvent(t, 0))
	if n := len(b.engineEvents); n != maxEngineEvents/2+1 {
		t.Errorf("%d are kept after half of them are old", n)
	}
	for range 2 * maxOwnEvents {
		b.publishEngineState("engine_connect", e)
	}
	if len(b.ownEvents) != maxOwnEvents || len(b.buffered()) != maxOwnEvents+len(b.engineEvents) {
		t.Errorf("%d of its own are kept", len(b.ownEvents))
	}
}
