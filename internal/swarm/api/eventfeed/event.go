package eventfeed

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/events"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

// Event is a change in the swarm.
type Event struct {
	events.Message
	Raw json.RawMessage // as sent to clients, without a newline

	annotations *swarmv1.Annotations // of the object; nil for nodes and volumes
}

func newEvent(of events.Type, action events.Action, id string, attributes map[string]string, at time.Time) Event {
	m := events.Message{
		Type: of, Action: action, Actor: events.Actor{ID: id, Attributes: attributes},
		Scope: "swarm", Time: at.Unix(), TimeNano: at.UnixNano(),
	}
	raw, err := json.Marshal(m)
	if err != nil {
		panic(err) // cannot fail: only strings and numbers
	}
	return Event{Message: m, Raw: raw}
}

// IsVisibleTo reports whether a user sees the object of the event.
func (e Event) IsVisibleTo(u *access.User) bool {
	switch e.Type {
	case events.NodeEventType:
		return true
	case events.ServiceEventType:
		return u.Sees(e.annotations.GetLabels())
	case events.NetworkEventType:
		return u.SeesNetwork(&swarmv1.NetworkSpec{Annotations: e.annotations})
	case events.SecretEventType, events.ConfigEventType:
		return u.SeesContent(e.annotations.GetLabels())
	case events.VolumeEventType:
		return u.SeesVolume(e.Actor.ID, nil)
	default:
		return u.IsAdmin()
	}
}

// Matches applies event filters as engines do: a filter for one kind of object excludes
// events about all other kinds.
func (e Event) Matches(f apifilter.Args) bool {
	for _, kind := range []string{"config", "container", "daemon", "image", "network", "node", "plugin", "secret", "service", "volume"} {
		if f.Contains(kind) && (kind != string(e.Type) || !f.FuzzyMatch(kind, e.Actor.ID) && !f.FuzzyMatch(kind, e.Actor.Attributes["name"])) {
			return false
		}
	}
	return f.ExactMatch("type", string(e.Type)) && f.ExactMatch("event", string(e.Action)) && f.ExactMatch("scope", e.Scope) &&
		(!f.Contains("label") || f.MatchKVList("label", e.Actor.Attributes))
}

// object is the part that all swarm objects have in common.
type object interface {
	GetId() string
	GetMeta() *swarmv1.Meta
}

// eventOf converts a change of an object to an event. ok is false for changes that
// clients do not see. now is the time of a removal.
func eventOf(change *swarmv1.WatchMessage_Event, now time.Time) (ev Event, ok bool) {
	var (
		of         events.Type
		about      object
		named      *swarmv1.Annotations
		attributes = map[string]string{}
	)
	switch o := change.GetObject().GetObject().(type) {
	case *swarmv1.Object_Node:
		of, about = events.NodeEventType, o.Node
		attributes["name"] = nodeName(o.Node)
		if old := change.GetOldObject().GetNode(); old != nil && change.GetAction() == swarmv1.WatchActionKind_WATCH_ACTION_UPDATE {
			nodeChanges(attributes, old, o.Node)
		}
	case *swarmv1.Object_Service:
		of, about, named = events.ServiceEventType, o.Service, o.Service.GetSpec().GetAnnotations()
		if old := change.GetOldObject().GetService(); old != nil && change.GetAction() == swarmv1.WatchActionKind_WATCH_ACTION_UPDATE {
			serviceChanges(attributes, old, o.Service)
		}
	case *swarmv1.Object_Secret:
		of, about, named = events.SecretEventType, o.Secret, o.Secret.GetSpec().GetAnnotations()
	case *swarmv1.Object_Config:
		of, about, named = events.ConfigEventType, o.Config, o.Config.GetSpec().GetAnnotations()
	case *swarmv1.Object_Network:
		if _, hidden := o.Network.GetSpec().GetAnnotations().GetLabels()[convert.LabelPredefined]; hidden {
			return Event{}, false
		}
		of, about, named = events.NetworkEventType, o.Network, o.Network.GetSpec().GetAnnotations()
	default:
		return Event{}, false
	}
	if named != nil {
		attributes["name"] = named.GetName()
	}
	switch change.GetAction() {
	case swarmv1.WatchActionKind_WATCH_ACTION_CREATE:
		ev = newEvent(of, events.ActionCreate, about.GetId(), attributes, convert.Time(about.GetMeta().GetCreatedAt()))
	case swarmv1.WatchActionKind_WATCH_ACTION_UPDATE:
		ev = newEvent(of, events.ActionUpdate, about.GetId(), attributes, convert.Time(about.GetMeta().GetUpdatedAt()))
	case swarmv1.WatchActionKind_WATCH_ACTION_REMOVE:
		ev = newEvent(of, events.ActionRemove, about.GetId(), attributes, now)
	default:
		return Event{}, false
	}
	ev.annotations = named
	return ev, true
}

func nodeName(n *swarmv1.Node) string {
	if name := n.GetSpec().GetAnnotations().GetName(); name != "" {
		return name
	}
	return n.GetDescription().GetHostname()
}

// nodeChanges adds the old and new values of a node's changed fields to attributes.
func nodeChanges(attributes map[string]string, old, now *swarmv1.Node) {
	addChange(attributes, "availability", convert.EnumName(old.GetSpec().GetAvailability()), convert.EnumName(now.GetSpec().GetAvailability()))
	addChange(attributes, "role", convert.EnumName(old.GetSpec().GetDesiredRole()), convert.EnumName(now.GetSpec().GetDesiredRole()))
	addChange(attributes, "state", convert.EnumName(old.GetStatus().GetState()), convert.EnumName(now.GetStatus().GetState()))
	managerChanges(attributes, old.GetManagerStatus(), now.GetManagerStatus())
}

// managerChanges does the same for a manager's status. It does nothing for a node that
// has just been promoted or demoted.
func managerChanges(attributes map[string]string, old, now *swarmv1.ManagerStatus) {
	if old == nil || now == nil {
		return
	}
	addChange(attributes, "leader", strconv.FormatBool(old.GetLeader()), strconv.FormatBool(now.GetLeader()))
	addChange(attributes, "reachability", convert.EnumName(old.GetReachability()), convert.EnumName(now.GetReachability()))
}

// serviceChanges adds the old and new values of a service's changed fields, and of its
// update state, to attributes.
func serviceChanges(attributes map[string]string, old, now *swarmv1.Service) {
	addChange(attributes, "image", old.GetSpec().GetTask().GetContainer().GetImage(), now.GetSpec().GetTask().GetContainer().GetImage())
	if before, after := old.GetSpec().GetReplicated(), now.GetSpec().GetReplicated(); before != nil && after != nil {
		addChange(attributes, "replicas", strconv.FormatUint(before.GetReplicas(), 10), strconv.FormatUint(after.GetReplicas(), 10))
	}
	if u := now.GetUpdateStatus(); u != nil {
		if before := old.GetUpdateStatus(); before == nil {
			attributes["updatestate.new"] = convert.EnumName(u.GetState())
		} else {
			addChange(attributes, "updatestate", convert.EnumName(before.GetState()), convert.EnumName(u.GetState()))
		}
	}
}

func addChange(attributes map[string]string, what, from, to string) {
	if from != to {
		attributes[what+".old"], attributes[what+".new"] = from, to
	}
}

// managerEvents returns an event for each manager whose status differs between before and
// now. New managers have none.
func managerEvents(before, now map[string]*swarmv1.Node, at time.Time) []Event {
	var out []Event
	for _, id := range slices.Sorted(maps.Keys(now)) {
		n, old := now[id], before[id]
		if old == nil {
			continue
		}
		attributes := map[string]string{}
		managerChanges(attributes, old.GetManagerStatus(), n.GetManagerStatus())
		if len(attributes) == 0 {
			continue
		}
		attributes["name"] = nodeName(n)
		out = append(out, newEvent(events.NodeEventType, events.ActionUpdate, id, attributes, at))
	}
	return out
}
