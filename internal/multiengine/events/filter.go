package events

import (
	"strings"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/state"
)

// matchesEvent applies the filters as an engine does.
func matchesEvent(f apifilter.Args, ev sourcedEvent) bool {
	if f.Len() == 0 {
		return true
	}
	attributes := ev.Actor.Attributes
	return matchesAction(f, ev.Action) &&
		f.ExactMatch("type", ev.Type) &&
		f.ExactMatch("scope", ev.Scope) &&
		(f.ExactMatch("node", state.NodeInfoOf(ev.from).Name) || f.ExactMatch("node", state.NodeInfoOf(ev.from).ID)) &&
		(!f.Contains("label") || f.MatchKVList("label", attributes)) &&
		matchesObject(f, "container", ev) &&
		matchesObject(f, "volume", ev) &&
		matchesObject(f, "network", ev) &&
		matchesObject(f, "plugin", ev) &&
		matchesObject(f, "service", ev) &&
		matchesObject(f, "secret", ev) &&
		matchesObject(f, "config", ev) &&
		matchesObject(f, "daemon", ev) &&
		matchesImage(f, ev)
}

// matchesAction matches the action with or without its detail: health_status matches all
// statuses, exec_create all commands.
func matchesAction(f apifilter.Args, action string) bool {
	verb, _, _ := strings.Cut(action, ":")
	return f.ExactMatch("event", action) || f.ExactMatch("event", verb)
}

// matchesObject matches the event's object by ID or name.
func matchesObject(f apifilter.Args, kind string, ev sourcedEvent) bool {
	if !f.Contains(kind) {
		return true
	}
	if ev.Type != kind {
		return false
	}
	name := strings.TrimPrefix(ev.Actor.Attributes["name"], "/")
	return f.FuzzyMatch(kind, ev.Actor.ID) || f.FuzzyMatch(kind, name) ||
		kind == "container" && f.ExactMatch(kind, state.NodeInfoOf(ev.from).Name+"/"+name)
}

// matchesImage matches events of images, and events of containers by their image, with or
// without the tag.
func matchesImage(f apifilter.Args, ev sourcedEvent) bool {
	if !f.Contains("image") {
		return true
	}
	name := ev.Actor.Attributes["name"]
	if ev.Type == "container" {
		name = ev.Actor.Attributes["image"]
	} else if ev.Type != "image" {
		return false
	}
	return f.ExactMatch("image", ev.Actor.ID) || f.ExactMatch("image", name) || f.ExactMatch("image", images.WithoutTag(ev.Actor.ID)) || f.ExactMatch("image", images.WithoutTag(name))
}
