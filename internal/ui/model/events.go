package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"
)

const (
	// pastEvents is how old events may be that have happened before the first connection.
	pastEvents = time.Hour
	// fewNodes is up to how many nodes are asked for past events: each sends hundreds.
	fewNodes = 50
)

// subscribe asks for events: for those since the last one that is known, or else for a few past ones.
func (s *session) subscribe(ctx context.Context, api identity) client.EventsResult {
	var since string
	s.update(func(c *cluster) {
		nodes := max(len(c.nodes), api.info.Swarm.Nodes) // 0 if unknown
		switch {
		case !c.lastEvent.IsZero():
			last := c.lastEvent.Add(1)
			since = fmt.Sprintf("%d.%09d", last.Unix(), last.Nanosecond())
		case nodes > 0 && nodes <= fewNodes:
			since = fmt.Sprint(time.Now().Add(-pastEvents).Unix())
		}
	})
	return s.api.Events(ctx, client.EventsListOptions{Since: since})
}

// followEvents stores events, and marks what they are about as stale.
func (s *session) followEvents(stream client.EventsResult) error {
	for {
		select {
		case ev := <-stream.Messages:
			s.notice(ev)
		case err := <-stream.Err:
			if err == nil || errors.Is(err, io.EOF) {
				return errors.New("the stream of events has ended")
			}
			return fmt.Errorf("events: %w", err)
		}
	}
}

func (s *session) notice(ev events.Message) {
	if isNoise(ev) {
		return
	}
	switch ev.Type {
	case events.ContainerEventType:
		s.inventory.markContainer(ev.Actor.ID)
	case events.NetworkEventType, events.VolumeEventType:
		s.inventory.mark(string(ev.Type))
	default:
		s.swarm.mark(string(ev.Type))
	}
	s.update(func(c *cluster) {
		shown := eventOf(ev)
		c.addEvent(shown)
		c.lastEvent = shown.Time
	})
}

// isNoise reports whether an event changes nothing that a view shows. Each health check causes three of
// them, and each start of a container one for each of its networks and volumes.
func isNoise(ev events.Message) bool {
	action, _, _ := strings.Cut(string(ev.Action), ":")
	switch events.Action(action) {
	case events.ActionExecCreate, events.ActionExecStart, events.ActionExecDie, events.ActionExecDetach,
		events.ActionTop, events.ActionResize, events.ActionAttach, events.ActionDetach,
		events.ActionConnect, events.ActionDisconnect, events.ActionMount, events.ActionUnmount:
		return true
	}
	return false
}

func eventOf(ev events.Message) *Event {
	a := ev.Actor.Attributes
	return &Event{
		Time: time.Unix(0, ev.TimeNano), Kind: string(ev.Type), Action: string(ev.Action), ID: ev.Actor.ID,
		Name: a["name"], Node: a["node.name"], Detail: detailOf(a),
	}
}

// detailOf returns what has changed, such as "replicas: 3 → 5".
func detailOf(attributes map[string]string) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		what, isNew := strings.CutSuffix(key, ".new")
		switch {
		case isNew && attributes[what+".old"] != "":
			all = append(all, what+": "+attributes[what+".old"]+" → "+attributes[key])
		case isNew:
			all = append(all, what+": "+attributes[key])
		case key == "exitCode":
			all = append(all, "exit code "+attributes[key])
		}
	}
	return strings.Join(all, ", ")
}

// addEvent puts an event before all others.
func (c *cluster) addEvent(ev *Event) {
	kept := c.events[:min(len(c.events), MaxEvents-1)]
	c.events = append([]*Event{ev}, kept...)
}
