package pages

import (
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/ui/model"
)

// failoverSpan is the most time between a failover in a stack's history and the events of its volumes. The leader
// stores both together.
const failoverSpan = 2 * time.Second

// eventList is the page of events.
type eventList struct {
	table[*model.Event]
	Hidden int // rows about the containers of tasks, which only a filter shows
}

func eventsOf(v *model.View, status *status, q query) eventList {
	all := nameFailovers(v, status)
	total := len(all)
	if q.find == "" && v.Kind == model.Swarm {
		all = slices.DeleteFunc(all, func(e *model.Event) bool { return e.Kind == "container" && e.Service != "" })
	}
	return eventList{table: tableOf(all, q, eventText), Hidden: total - len(all)}
}

// nameFailovers returns the events of a view, with one event for the failover of a volume. The managers report that as
// give-up and use, like a user's choice of another copy.
func nameFailovers(v *model.View, status *status) (all []*model.Event) {
	for _, e := range v.Events {
		failover := failoverOf(e, v, status)
		if failover == nil {
			all = append(all, e)
		} else if e.Action == "use" {
			named := *e
			named.Action = "failover"
			named.Detail = failover.Text()
			all = append(all, &named)
		}
	}
	return all
}

// failoverOf returns the failover that an event is a part of, or nil.
func failoverOf(e *model.Event, v *model.View, status *status) *history.Event {
	if e.Kind != "volume" || e.Action != "give-up" && e.Action != "use" {
		return nil
	}
	i := slices.IndexFunc(v.Volumes, func(volume *model.Volume) bool { return volume.Name == e.Name && volume.Status != nil })
	if i < 0 {
		return nil
	}
	stack := status.find(v.Volumes[i].Status.Stack, false)
	if stack == nil {
		return nil
	}
	for _, stored := range stack.History.Events {
		if stored.Kind == history.Failover && stored.Time.Sub(e.Time).Abs() <= failoverSpan {
			return &stored
		}
	}
	return nil
}
