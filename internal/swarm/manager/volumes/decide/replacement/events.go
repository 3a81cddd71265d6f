package replacement

import (
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// recordEvent adds an operation that is about to be committed to the history of each stack with some of its data.
func recordEvent(tx *store.Tx, op *records.Operation, result Result, now time.Time) error {
	event := history.Event{ID: op.ID, Time: now.UTC()}
	switch op.Kind {
	case localvolume.RestoreMove: // its client records it as a deploy
		return nil
	case localvolume.PlainMove:
		event.Kind = history.Move
	case localvolume.FailoverMove:
		event.Kind = history.Failover
		if !result.IsLossless {
			event.LostAfter = result.Time.UTC()
		}
	default:
		event.Kind = history.Import
	}
	for _, r := range op.Records {
		events := history.EventsOf(tx.Resources.ByName(history.EventsName(r.Stack)))
		isRecorded := len(events) > 0 && events[0].ID == op.ID
		// The history of a stack ends with its last service.
		if r.Stack == "" || isRecorded || len(records.ServicesOf(tx.View, r.Stack)) == 0 {
			continue
		}
		event.IsAutomatic = r.Move.Automatic
		event.From = r.Node.String()
		event.To = r.Move.To.String()
		events = slices.Insert(events, 0, event)
		if err := records.PutJSON(tx, history.EventsKind, r.Stack, events[:min(len(events), history.MaxEvents)]); err != nil {
			return err
		}
	}
	return nil
}
