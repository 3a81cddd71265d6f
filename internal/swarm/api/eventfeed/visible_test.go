package eventfeed_test

import (
	"testing"

	"github.com/moby/moby/api/types/events"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/eventfeed"
)

func TestEvent_ofEachKindIsVisibleToAdmins(t *testing.T) {
	viewer := &access.User{Role: access.Viewer, Stacks: []string{"shop"}}
	for _, kind := range []events.Type{"node", "service", "network", "secret", "config", "volume", "later"} {
		e := eventfeed.Event{Message: events.Message{Type: kind, Actor: events.Actor{ID: "bank_data"}}}
		if !e.IsVisibleTo(nil) || !e.IsVisibleTo(&access.User{Role: access.Admin}) {
			t.Errorf("admins miss the events of a %s", kind)
		}
		if got := e.IsVisibleTo(viewer); got != (kind == "node") {
			t.Errorf("the viewer of another stack sees the events of a %s: %v", kind, got)
		}
	}
}
