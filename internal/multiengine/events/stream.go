package events

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
)

// Options selects events.
type Options struct {
	Since, Until time.Time // zero Since: from now on; zero Until: no end
	Filters      apifilter.Args
	Version      apiversion.Version // of the client
}

// errLagged is returned to subscribers that do not keep up.
var errLagged = fmt.Errorf("events were lost: more than %d were queued; reconnect with since", subscriberQueueSize)

// Events calls emit for each selected event: first past events in the order of their times,
// then new ones as they arrive, until ctx is done, Until is reached or emit fails. It calls
// started first. Unknown filters are ignored, as engines do.
func (b *Broker) Events(ctx context.Context, o Options, started func(), emit func(json.RawMessage) error) error {
	defer b.cluster.Listeners.Add()()
	// Subscribe before past events are read, so that none in between is lost.
	l := b.subscribe()
	defer b.unsubscribe(l)
	started()
	send := func(ev sourcedEvent) error {
		if ev.Type == "network" {
			ev.Actor.ID = networks.ShownID(b.cluster, ev.from, ev.Actor.Attributes["name"], ev.Actor.ID)
		}
		if !matchesEvent(o.Filters, ev) {
			return nil
		}
		return emit(eventView(ev, o.Version, b.cluster.Config.NodeNames))
	}
	var sent eventSet
	if !o.Since.IsZero() {
		past := b.pastEvents(ctx, o)
		sent = newEventSet()
		for _, ev := range past {
			if !sent.add(ev) {
				continue
			}
			if err := send(ev); err != nil {
				return err
			}
		}
	}
	read := time.Now()
	if !o.Until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, o.Until)
		defer cancel()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.lagged:
			return errLagged
		case ev := <-l.queue:
			if ev.at.Sub(read) > duplicateWindow {
				sent = eventSet{}
			}
			if sent.has(ev) || !o.Until.IsZero() && ev.TimeNano > o.Until.UnixNano() {
				continue
			}
			if err := send(ev); err != nil {
				return err
			}
		}
	}
}

// eventSet is a set of events, stored as hashes. The zero value is an empty set that cannot
// be added to.
type eventSet struct {
	seed maphash.Seed
	keys map[uint64]struct{}
}

func newEventSet() eventSet { return eventSet{maphash.MakeSeed(), map[uint64]struct{}{}} }

func (s eventSet) key(ev sourcedEvent) uint64 {
	var h maphash.Hash
	h.SetSeed(s.seed)
	_, _ = h.WriteString(ev.from.Address().String())
	_, _ = h.Write(ev.Raw)
	return h.Sum64()
}

func (s eventSet) has(ev sourcedEvent) bool {
	if s.keys == nil {
		return false
	}
	_, ok := s.keys[s.key(ev)]
	return ok
}

// add adds an event and reports whether it is new.
func (s eventSet) add(ev sourcedEvent) bool {
	key := s.key(ev)
	if _, ok := s.keys[key]; ok {
		return false
	}
	s.keys[key] = struct{}{}
	return true
}

// pastEvents returns the events in the engines' history and the recent ones, merged by time.
// It may contain duplicates.
func (b *Broker) pastEvents(ctx context.Context, o Options) []sourcedEvent {
	replies := fanout.Ask(ctx, b.cluster.Answering(), fanout.AnswerTimeout, func(ctx context.Context, e *engine.Engine) ([]engine.Event, error) {
		until := state.EngineNow(e).Add(-pastEventsDelay)
		if b.cluster.InSwarm() { // the recent events lack those of tasks
			earliest, latest := e.Identity().ClockAt(time.Now())
			until = earliest.Add(min(latest.Sub(earliest), pastEventsDelay))
		}
		if !o.Until.IsZero() && o.Until.Before(until) {
			until = o.Until
		}
		if !o.Since.Before(until) {
			return nil, nil
		}
		return state.PastEvents(ctx, e, o.Since, until)
	})
	var past []sourcedEvent
	for _, r := range replies {
		if r.Err != nil {
			b.cluster.Config.Logger.Warn("past events are missing", "engine", r.From.Name(), "err", r.Err)
			continue
		}
		for _, ev := range r.Value {
			past = append(past, sourcedEvent{Event: ev, from: r.From})
		}
	}
	for _, ev := range b.buffered() {
		if ev.timeNano >= o.Since.UnixNano() && (o.Until.IsZero() || ev.timeNano <= o.Until.UnixNano()) {
			past = append(past, ev.decode())
		}
	}
	// Stable, to keep an engine's own order of events with equal times.
	slices.SortStableFunc(past, func(a, b sourcedEvent) int { return cmp.Compare(a.TimeNano, b.TimeNano) })
	return past
}

// eventView returns the event in the format of version v, with the node added. With nodeNames,
// the node is also appended to the image, for clients that read no other field.
func eventView(ev sourcedEvent, v apiversion.Version, nodeNames bool) json.RawMessage {
	o, err := rawjson.ParseObject(ev.Raw)
	if err != nil {
		return ev.Raw
	}
	if apiversion.Base.Less(v) {
		o.Delete("status")
		o.Delete("id")
		o.Delete("from")
	}
	node := state.NodeInfoOf(ev.from)
	var image string
	if found, err := o.Decode("from", &image); nodeNames && found && err == nil {
		rawjson.Must(o.Set("from", image+" node:"+node.Name))
	}
	actor, err := o.Object("Actor")
	if err != nil {
		return ev.Raw
	}
	attributes := maps.Clone(ev.Actor.Attributes)
	if attributes == nil {
		attributes = map[string]string{}
	}
	attributes["node.name"], attributes["node.id"] = node.Name, node.ID
	attributes["node.addr"], attributes["node.ip"] = node.Addr, node.IP
	rawjson.Must(actor.Set("Attributes", attributes))
	if ev.Type == "network" {
		rawjson.Must(actor.Set("ID", ev.Actor.ID))
	}
	rawjson.Must(o.Set("Actor", actor))
	rawjson.Must(o.Set("node", map[string]string{"Name": node.Name, "Id": node.ID, "Addr": node.Addr, "Ip": node.IP}))
	return o.Bytes()
}
