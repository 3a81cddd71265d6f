package doctor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// failedMoveTime is how long a failed move is worth a note.
const failedMoveTime = 24 * time.Hour

// failedMoves returns a note for each recent move that has failed, until its data has moved or is moving again.
func failedMoves(v *store.View, now time.Time) (notes []finding.Finding) {
	byMove := map[string][]*localvolume.Record{}
	for r := range records.All(v) {
		last := r.LastPlainMove()
		if last != nil && last.Error != "" && r.Move == nil && now.Sub(last.At) < failedMoveTime {
			byMove[last.ID] = append(byMove[last.ID], r)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byMove)) {
		last := byMove[id][0].LastMove
		names := slices.Sorted(slices.Values(records.NamesOf(byMove[id])))
		note := finding.Finding{
			Check: finding.Volume, Subject: "move " + id, Since: last.At,
			Cause:  fmt.Sprintf("The move of %s to %s was undone, so the data stays on %s.", someOf(names), last.To, last.From),
			Remedy: "skep volume ls says why.",
		}
		for _, r := range byMove[id] {
			note.Owners = append(note.Owners, r.OwnerText())
		}
		notes = append(notes, note)
	}
	cleanFindings(notes)
	return notes
}
