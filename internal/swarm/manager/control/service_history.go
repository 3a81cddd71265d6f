package control

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/history"
)

// removeHistory removes the recorded deploys and the events of a stack if it has no service. Each record has a transaction
// of its own: together, they may be too large for one.
func (s *Server) removeHistory(ctx context.Context, stack string) {
	for _, record := range historyOf(s.store.View(), stack) {
		hasEnded := false
		err := s.update(ctx, func(tx *store.Tx) error {
			hasEnded = !HasStack(tx.View, stack)
			if current := tx.Resources.Get(record.GetId()); hasEnded && current != nil {
				return tx.Delete(current)
			}
			return nil
		})
		if err != nil {
			s.log.Error("cannot remove the history of a removed stack; its images stay until it is deployed again",
				"stack", stack, "err", err)
		}
		if err != nil || !hasEnded {
			return
		}
	}
}

func historyOf(view *store.View, stack string) (all []*swarmv1.Resource) {
	for record := range view.Resources.ByKind(history.Kind) {
		if record.GetAnnotations().GetLabels()[swarmv1.LabelStack] == stack {
			all = append(all, record)
		}
	}
	if events := view.Resources.ByName(history.EventsName(stack)); events != nil {
		all = append(all, events)
	}
	return all
}

// HasStack reports whether a stack has a service.
func HasStack(view *store.View, stack string) bool {
	for service := range view.Services.Unordered() {
		if service.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack] == stack {
			return true
		}
	}
	return false
}
