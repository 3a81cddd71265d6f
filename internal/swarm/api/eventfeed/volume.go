package eventfeed

import (
	"github.com/moby/moby/api/types/events"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// The actions of events about the data of local volumes. Docker has none of them.
const (
	actionGiveUp     events.Action = "give-up"
	actionMissing    events.Action = "missing"
	actionMove       events.Action = "move"
	actionMoveFailed events.Action = "move-failed"
	actionUse        events.Action = "use"
)

// volumeEvents returns the events for an update of a volume's record, and none for other changes. As in the
// events of engines, the actor's ID is the volume's name.
func volumeEvents(change *swarmv1.WatchMessage_Event) []Event {
	resource := change.GetObject().GetResource()
	old, now := localvolume.Decode(change.GetOldObject().GetResource()), localvolume.Decode(resource)
	if old == nil || now == nil || change.GetAction() != swarmv1.WatchActionKind_WATCH_ACTION_UPDATE {
		return nil
	}
	var all []Event
	add := func(action events.Action, attributes map[string]string) {
		attributes["name"] = now.Name
		at := convert.Time(resource.GetMeta().GetUpdatedAt())
		all = append(all, newEvent(events.VolumeEventType, action, now.Name, attributes, at))
	}
	hadCurrentCopy := old.State == localvolume.Placed || old.State == localvolume.Missing
	left := now.CopyOn(old.Node.ID)
	abandoned := hadCurrentCopy && left != nil && left.Origin == localvolume.Abandoned
	switch {
	case abandoned:
		add(actionGiveUp, map[string]string{"node": old.Node.String()})
	case old.State == localvolume.Ambiguous && now.State == localvolume.GivenUp:
		add(actionGiveUp, map[string]string{})
	case old.State != localvolume.Missing && now.State == localvolume.Missing:
		add(actionMissing, map[string]string{"node": now.Node.String()})
	}
	if now.State == localvolume.Placed && now.Created && (abandoned || needsChoice(old.State)) {
		add(actionUse, map[string]string{"node": now.Node.String()})
	}
	if last := now.LastMove; isNews(old.LastMove, last) {
		action, attributes := actionMove, map[string]string{"from": last.From.String(), "to": last.To.String()}
		if last.Error != "" {
			action, attributes["error"] = actionMoveFailed, last.Error
		}
		add(action, attributes)
	}
	return all
}

// needsChoice reports whether a volume has had data, and has no current copy in this state.
func needsChoice(s localvolume.State) bool {
	return s == localvolume.Ambiguous || s == localvolume.Missing || s == localvolume.GivenUp
}

// isNews reports whether a move has ended since old. Automatic moves are retried without end, so one that fails
// like the move before it does not count.
func isNews(old, now *localvolume.MoveResult) bool {
	if now != nil && now.Kind != localvolume.PlainMove {
		return false
	}
	if old == nil || now == nil {
		return now != nil
	}
	repeated := now.Automatic && now.Error != "" && now.Error == old.Error
	return now.ID != old.ID && !repeated
}
