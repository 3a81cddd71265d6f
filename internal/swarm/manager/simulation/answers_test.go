package simulation

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has the containers that open a port, and checks that one that answers is not stopped for one that does not.

const (
	// portTimeout is how long an agent waits for the port of a task that need not answer.
	portTimeout = 2 * time.Second
	never       = 1000 * time.Hour
)

func hasListener(t *swarmv1.Task) bool {
	does := behaviour(t)
	return does == server || does == slow || does == punctual || does == deaf
}

// answersAt returns when the container of a task opens its port. The first call is at its start.
func (e *engine) answersAt(t *swarmv1.Task) time.Time {
	delay := never
	switch behaviour(t) {
	case server:
		delay = e.randomDelay(3 * time.Second)
	case slow:
		delay = e.randomDelay(100 * time.Second)
	case punctual:
		delay, _ = time.ParseDuration(strings.TrimPrefix(imageOf(t.GetSpec()), punctual+":"))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, known := e.opens[t.GetId()]; !known {
		e.opens[t.GetId()] = time.Now().Add(delay)
	}
	return e.opens[t.GetId()]
}

// listens reports whether the container of a task has opened its port, or has none.
func (e *engine) listens(t *swarmv1.Task) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	opens, isStarted := e.opens[t.GetId()]
	return !hasListener(t) || isStarted && !opens.After(time.Now())
}

// awaitPort waits for the port of a started container for as long as the real executor does.
func (e *engine) awaitPort(ctx context.Context, t *swarmv1.Task) (extension.Readiness, error) {
	notes, limit := extension.NotesOf(t), portTimeout
	if notes.MustGetReady {
		limit = max(notes.ReadyWithin, extension.MinReadyTimeout)
	}
	opens := e.answersAt(t)
	waiting, cancel := context.WithTimeout(ctx, min(limit, time.Until(opens)))
	defer cancel()
	err := e.Executor.Wait(waiting, t)
	switch {
	case ctx.Err() != nil:
		return extension.Started, ctx.Err()
	case waiting.Err() == nil:
		return extension.Started, cmp.Or(err, executor.ErrFinished)
	case !opens.After(time.Now()):
		return extension.Ready, nil
	case notes.MustGetReady:
		e.End(t.GetId(), &executor.ExitError{Code: 143})
		return extension.Started, extension.NoConnectionsError(limit)
	}
	return extension.Awaited, nil
}

// checkAnswers checks that a task that answers is stopped for a start-first update, a drain of a start-first service
// or a move only when another task of its slot has served. That one may have ended since.
func (r *invariants) checkAnswers(view *store.View, t *swarmv1.Task) []string {
	s := view.Services.Get(t.GetServiceId())
	if s == nil || !tasks.Ready(t) || !r.mayStay(view, s, t) {
		return nil
	}
	var silent *swarmv1.Task
	for other := range view.Tasks.ByService(s.GetId()) {
		if slotKeyOf(other) != slotKeyOf(t) || other.GetId() == t.GetId() {
			continue
		}
		wanted := tasks.Wanted(other) || time.Since(r.stopRequested[other.GetId()]) < time.Second
		if wanted && (r.served[other.GetId()] || extension.NotesOf(other).Succeeds == t.GetId()) {
			return nil // checkOrder has the rules for successors
		}
		// The stop may have been planned while the other task still fitted nowhere.
		justFound := time.Since(r.foundRoom[other.GetId()]) < time.Second
		if tasks.Wanted(other) && tasks.WasAssigned(other) && !justFound {
			silent = other
		}
	}
	if silent == nil {
		return nil // a drained node becomes empty if no other one fits
	}
	return []string{fmt.Sprintf("%s answers, and is to stop for %s, which does not", taskName(t), taskName(silent))}
}

// mayStay reports whether a task may run on until its replacement is ready.
func (r *invariants) mayStay(view *store.View, s *swarmv1.Service, t *swarmv1.Task) bool {
	n := view.Nodes.Get(t.GetNodeId())
	justChanged := time.Since(r.changed[t.GetNodeId()]) < time.Second
	isLeaving := tasks.NodeDown(n) || extension.ShutdownOf(n) == extension.ShutdownStopping
	if isLeaving || justChanged || len(mountsOf(t)) > 0 || tasks.IsJob(s) {
		return false
	}
	if tasks.Availability(n) == swarmv1.NodeSpec_DRAIN {
		return !global(t) && configOf(s).GetOrder() == swarmv1.UpdateConfig_START_FIRST
	}
	return meetsConstraints(&swarmv1.Task{Spec: s.GetSpec().GetTask()}, n)
}

// checkCompletion checks that an update that tolerates no failures completes only when its tasks have answered.
func checkCompletion(view *store.View, old, s *swarmv1.Service) (broken []string) {
	const completed = swarmv1.UpdateStatus_COMPLETED
	status, config := s.GetUpdateStatus(), s.GetSpec().GetUpdate()
	tolerant := config.GetFailureAction() == swarmv1.UpdateConfig_CONTINUE || config.GetMaxFailureRatio() > 0
	if tolerant || status.GetState() != completed || old.GetUpdateStatus().GetState() == completed {
		return nil
	}
	answered := map[slotKey]bool{} // a drain or a move may start another task beside the update's
	for t := range view.Tasks.ByService(s.GetId()) {
		if tasks.Ready(t) && tasks.UpToDate(s, t) {
			answered[slotKeyOf(t)] = true
		}
	}
	for t := range view.Tasks.ByService(s.GetId()) {
		isNew := !t.GetMeta().GetCreatedAt().AsTime().Before(status.GetStartedAt().AsTime()) && tasks.UpToDate(s, t)
		counts := isNew && !answered[slotKeyOf(t)] && tasks.Wanted(t) && tasks.NodeKeepsTasks(view.Nodes.Get(t.GetNodeId()))
		if counts && tasks.OwesReadiness(t) && extension.NotesOf(t).Restarts == 0 {
			broken = append(broken, fmt.Sprintf("the update has completed, although %s does not answer", taskName(t)))
		}
	}
	return broken
}
