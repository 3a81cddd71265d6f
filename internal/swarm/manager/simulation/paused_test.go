package simulation

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// This file checks what happens to a service without a user: a paused update stays paused and replaces nothing,
// and the autoscaler changes only the number of replicas.

// serviceVersion identifies a stored version of a service.
type serviceVersion struct {
	id    string
	index uint64
}

func versionOf(s *swarmv1.Service) serviceVersion {
	return serviceVersion{s.GetId(), s.GetMeta().GetVersion().GetIndex()}
}

// onUpdateRequest is called before a user updates s. The request may take effect although it returns an error.
func (r *invariants) onUpdateRequest(s *swarmv1.Service) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requested[versionOf(s)] = true
}

func isPaused(s *swarmv1.Service) bool {
	state := s.GetUpdateStatus().GetState()
	return state == swarmv1.UpdateStatus_PAUSED || state == swarmv1.UpdateStatus_ROLLBACK_PAUSED
}

// checkUnrequested checks a change of a service that no user has requested.
func (r *invariants) checkUnrequested(old, s *swarmv1.Service) []string {
	name := s.GetSpec().GetAnnotations().GetName()
	sameStatus := proto.Equal(old.GetUpdateStatus(), s.GetUpdateStatus())
	if isPaused(old) && !sameStatus {
		return []string{fmt.Sprintf("the paused update of %s goes on without a user", name)}
	}
	rolledBack := !sameStatus && s.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_ROLLBACK_STARTED
	isRestored := skeplabel.IsRestoring(old.GetSpec().GetAnnotations().GetLabels()) || skeplabel.IsRestoring(s.GetSpec().GetAnnotations().GetLabels())
	if rolledBack || isRestored || proto.Equal(old.GetSpec(), s.GetSpec()) {
		return nil
	}
	if isPaused(s) {
		r.counts["scalings in a paused update"]++
	}
	scaled := skeplabel.WithReplicas(old.GetSpec(), s.GetSpec().GetReplicated().GetReplicas())
	sameVersions := proto.Equal(old.GetSpecVersion(), s.GetSpecVersion()) &&
		proto.Equal(old.GetPreviousSpec(), s.GetPreviousSpec())
	if !sameStatus || !sameVersions || !proto.Equal(scaled, s.GetSpec()) {
		return []string{fmt.Sprintf("the autoscaler has changed more of %s than its replicas", name)}
	}
	return nil
}

// checkPaused checks that a paused update starts no task beside one that serves.
func (r *invariants) checkPaused(view *store.View, s *swarmv1.Service, t *swarmv1.Task) []string {
	if !isPaused(s) {
		return nil
	}
	for other := range view.Tasks.ByService(s.GetId()) {
		_, stops := r.stopRequested[other.GetId()]
		if slotKeyOf(other) == slotKeyOf(t) && !stops && serves(view, other) && !r.wasJustExcluded(other) {
			return []string{fmt.Sprintf("%s is to replace %s though the update is paused", taskName(t), taskName(other))}
		}
	}
	return nil
}
