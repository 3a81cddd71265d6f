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
	// pastEventsAge is how far back the first session requests events.
	pastEventsAge = time.Hour
	// Past events are requested only in clusters of at most this many nodes, because each node sends hundreds.
	maxNodesForPastEvents = 50
	// foldTime is the longest time between two events that are shown as one.
	foldTime = 10 * time.Minute
)

// subscribe opens the event stream. It resumes after the last event received. If there was none, small
// clusters also get their past events.
func (s *session) subscribe(ctx context.Context, api identity) client.EventsResult {
	var since string
	s.update(func(c *cluster) {
		nodes := max(len(c.nodes), api.info.Swarm.Nodes) // 0 if unknown
		switch {
		case !c.lastEvent.IsZero():
			last := c.lastEvent.Add(1)
			since = fmt.Sprintf("%d.%09d", last.Unix(), last.Nanosecond())
		case nodes > 0 && nodes <= maxNodesForPastEvents:
			since = fmt.Sprint(time.Now().Add(-pastEventsAge).Unix())
		}
	})
	return s.api.Streams.Events(ctx, client.EventsListOptions{Since: since})
}

// followEvents stores events, and marks the objects that they name as stale.
func (s *session) followEvents(stream client.EventsResult) error {
	for {
		select {
		case ev := <-stream.Messages:
			s.handleEvent(ev)
		case err := <-stream.Err:
			if err == nil || errors.Is(err, io.EOF) {
				return errors.New("the stream of events has ended")
			}
			return fmt.Errorf("events: %w", err)
		}
	}
}

func (s *session) handleEvent(ev events.Message) {
	if id := ev.Actor.Attributes["container"]; id != "" && ev.Type == events.NetworkEventType {
		s.inventory.markContainer(id) // it has joined or left the network
	}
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
	if ev.Type == events.VolumeEventType || ev.Type == events.NodeEventType {
		s.statuses.mark(volumeKind)
	}
	s.update(func(c *cluster) {
		shown := eventOf(ev)
		c.addEvent(shown)
		c.lastEvent = shown.Time
	})
}

// isNoise reports whether an event is too frequent to show. For example, each health check causes three exec
// events.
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
	shown := &Event{
		Time: time.Unix(0, ev.TimeNano), Kind: string(ev.Type), Action: string(ev.Action), ID: ev.Actor.ID,
		Name: a["name"], Node: a["node.name"], Detail: detailOf(a), Service: a[serviceNameLabel],
	}
	if ev.Type == events.VolumeEventType && ev.Scope == "swarm" {
		shown.Node, shown.Detail = a["node"], moveDetail(a)
	}
	return shown
}

// moveDetail returns the nodes and the error of a volume's move, or "" for other events.
func moveDetail(attributes map[string]string) string {
	if attributes["to"] == "" {
		return ""
	}
	return strings.TrimSuffix(attributes["from"]+" → "+attributes["to"]+": "+attributes["error"], ": ")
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

// addEvent stores an event, and drops the oldest beyond MaxEvents. It folds repeats into one event, so that a
// crash loop does not push out all others.
func (c *cluster) addEvent(ev *Event) {
	all := append(make([]*Event, 0, len(c.events)+1), c.events...)
	if i := slices.IndexFunc(all, ev.repeats); i >= 0 {
		ev = fold(all[i], ev)
		all = slices.Delete(all, i, i+1)
	}
	at := 0 // the past events of several nodes arrive in any order
	for at < len(all) && all[at].Time.After(ev.Time) {
		at++
	}
	all = slices.Insert(all, at, ev)
	c.events = all[:min(len(all), MaxEvents)]
}

// repeats reports whether the same has happened to the same container, or to any task of the same service.
func (e *Event) repeats(old *Event) bool {
	if e.Kind != containerKind && e.Kind != taskKind {
		return false
	}
	if e.Kind != old.Kind || e.Action != old.Action || e.Detail != old.Detail || e.Service != old.Service {
		return false
	}
	isNear := e.Time.Sub(old.Time) < foldTime && old.first().Sub(e.Time) < foldTime
	return isNear && (e.Service != "" || e.Name == old.Name && e.Node == old.Node)
}

// Times returns the number of events that e stands for.
func (e *Event) Times() int { return e.Repeats + 1 }

func (e *Event) first() time.Time {
	if e.Repeats == 0 {
		return e.Time
	}
	return e.First
}

// fold returns an event that stands for all of old, and for ev.
func fold(old, ev *Event) *Event {
	out := *ev
	if old.Time.After(ev.Time) {
		out = *old
	}
	out.Repeats, out.First = old.Repeats+1, old.first()
	if ev.Time.Before(out.First) {
		out.First = ev.Time
	}
	if old.Name != ev.Name {
		out.Name = ev.Service
	}
	if old.Node != ev.Node {
		out.Node = "several"
	}
	return &out
}
