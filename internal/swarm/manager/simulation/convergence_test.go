package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// until blocks until why returns "" or the limit is over, and then returns the results of the last minute. The very
// last one may only be about a scheduled job that has just begun.
func (w *simulatedSwarm) until(limit time.Duration, why func(*store.View) string) string {
	var recent []string
	for end := time.Now().Add(limit); ; time.Sleep(time.Second) {
		text := why(w.log.committedStore.View())
		if text == "" {
			return ""
		}
		if time.Until(end) < time.Minute && !slices.Contains(recent, text) {
			recent = append(recent, text)
		}
		if time.Now().After(end) {
			return strings.Join(recent, " | ")
		}
	}
}

// leftovers returns what is left of removed services.
func (w *simulatedSwarm) leftovers(view *store.View) string {
	for t := range view.Tasks.All() {
		if view.Services.Get(t.GetServiceId()) == nil {
			return taskName(t) + " is still in the store"
		}
	}
	for _, n := range slices.Concat(w.removed, w.nodes) {
		for id, t := range n.engine.containers() {
			// If the tasks of a service always fail, there is always a container that has just
			// ended.
			if view.Tasks.Get(id) == nil && view.Services.Get(t.GetServiceId()) == nil {
				return taskName(t) + " is still on " + n.id
			}
		}
	}
	return ""
}

// unfinished returns what the swarm still has to do.
func (w *simulatedSwarm) unfinished(view *store.View) string {
	if left := w.leftovers(view); left != "" {
		return left
	}
	for n := range view.Nodes.All() {
		if n.GetStatus().GetState() != swarmv1.NodeStatus_READY {
			return n.GetId() + " is not ready"
		}
	}
	if why := w.unfinishedVolumes(view); why != "" {
		return why
	}
	for s := range view.Services.All() {
		if why := w.missing(view, s); why != "" {
			return s.GetSpec().GetAnnotations().GetName() + ": " + why
		}
	}
	return ""
}

// missing returns what a service still lacks.
func (w *simulatedSwarm) missing(view *store.View, s *swarmv1.Service) string {
	if w.rules.isOverdue(s) {
		return "its schedule is overdue"
	}
	for t := range view.Tasks.ByService(s.GetId()) {
		if t.GetStatus().GetState() == swarmv1.TaskState_PENDING && tasks.Wanted(t) && noNodeFits(view, t) {
			return "" // the service asks for more than the swarm has
		}
		if waitsForJobOnItsNode(view, s, t) {
			return "" // the job has a check of its own
		}
		if waitsWithVolumes(t) {
			return "" // unfinishedVolumes has checked its reason
		}
	}
	if startorder.Reason(view, s).Text != "" {
		return "" // it waits for a service that may have been removed, or cannot run
	}
	if extension.MentionsMigration(s.GetUpdateStatus()) && behaviour(&swarmv1.Task{Spec: s.GetSpec().GetTask()}) == deaf {
		return "" // that wait has no time limit
	}
	state := s.GetUpdateStatus().GetState()
	if state == swarmv1.UpdateStatus_UPDATING || state == swarmv1.UpdateStatus_ROLLBACK_STARTED {
		return "the update goes on"
	}
	paused := state == swarmv1.UpdateStatus_PAUSED || state == swarmv1.UpdateStatus_ROLLBACK_PAUSED
	want := 0
	constraints, err := constraint.Parse(s.GetSpec().GetTask().GetPlacement().GetConstraints())
	if err != nil {
		return err.Error()
	}
	for n := range view.Nodes.All() {
		if constraints.Match(n) {
			want++
		}
	}
	if r := s.GetSpec().GetReplicated(); r != nil {
		want = int(r.GetReplicas())
	} else if j := s.GetSpec().GetReplicatedJob(); j != nil {
		want = int(j.GetTotalCompletions())
	}
	does := behaviour(&swarmv1.Task{Spec: s.GetSpec().GetTask()})
	fails := does == broken || does == missing || does == frail || does == deaf
	policy := s.GetSpec().GetTask().GetRestart()
	places, good := map[slotKey]*swarmv1.Task{}, map[slotKey]bool{}
	for t := range view.Tasks.ByService(s.GetId()) {
		p := slotKeyOf(t)
		if p.node != "" && (tasks.Ended(t) || !tasks.Wanted(t)) && !constraints.Match(view.Nodes.Get(p.node)) {
			continue // the service no longer uses this slot
		}
		if tasks.IsJob(s) && !tasks.InRun(s, t) && tasks.Ended(t) {
			continue // a task of the history
		}
		if last := places[p]; last == nil || last.GetMeta().GetCreatedAt().AsTime().Before(t.GetMeta().GetCreatedAt().AsTime()) {
			places[p] = t
		}
		running := t.GetStatus().GetState() == swarmv1.TaskState_RUNNING
		// A task keeps its own constraints if the update to new ones does not succeed.
		outlastsUpdate := (paused || fails) && meetsConstraints(t, view.Nodes.Get(t.GetNodeId()))
		switch {
		case tasks.IsJob(s) && t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE:
			good[p] = true
		case running && !tasks.Wanted(t):
			return taskName(t) + " has not stopped yet"
		case running && !constraints.Match(view.Nodes.Get(t.GetNodeId())) && !outlastsUpdate:
			return taskName(t) + " is on a node that its service does not want"
		case running && paused && extension.ReadinessOf(t.GetStatus()) == extension.Awaited && hasAnsweringTwin(view, t):
			// The update has paused for this task, and keeps the one that answers.
		case running && !tasks.IsJob(s):
			if good[p] {
				return taskName(t) + " is not alone"
			}
			good[p] = true
			// An update that tolerates failures keeps the old task once the new one has used up its attempts.
			hasNoLimit := policy.GetMaxAttempts() == 0 && policy.GetCondition() == swarmv1.RestartPolicy_ANY
			if paused || fails || (!tasks.UpToDate(s, t) && !hasNoLimit) {
				continue
			}
			if !tasks.UpToDate(s, t) {
				return taskName(t) + " has an old spec"
			}
			if why := w.staleParts(view, s, t); why != "" {
				return why
			}
		}
	}
	mayLackReplicas := state == swarmv1.UpdateStatus_PAUSED && s.GetSpec().GetReplicated() != nil &&
		(len(s.GetSpec().GetTask().GetContainer().GetMounts()) > 0 || s.GetPreviousSpec() == nil)
	if mayLackReplicas { // neither version may be safe for those that were added
		want = min(want, len(places))
	}
	if len(places) != want && !(fails && tasks.IsJob(s)) {
		return fmt.Sprintf("it has %d places of %d", len(places), want)
	}
	if p := skeplabel.AutoscaleOf(s.GetSpec()); p != nil && scalesItself(s.GetSpec()) && !fails && !paused {
		if needed := p.Clamp(fullReplicas); uint64(want) != needed {
			return fmt.Sprintf("it has %d replicas, but work for %d", want, needed)
		}
	}
	for p, last := range places {
		keepsMissingImage := paused && behaviour(last) == missing // of the previous version
		if !fails && !keepsMissingImage && !good[p] && !w.attemptsUsedUp(view, s, last) {
			return fmt.Sprintf("%s is to be %v, and is %v %s", taskName(last), last.GetDesiredState(), last.GetStatus().GetState(), last.GetStatus().GetErr())
		}
	}
	return ""
}

// hasAnsweringTwin reports whether a task of another version answers in the slot of t.
func hasAnsweringTwin(view *store.View, t *swarmv1.Task) bool {
	for other := range view.Tasks.ByService(t.GetServiceId()) {
		otherVersion := other.GetSpecVersion().GetIndex() != t.GetSpecVersion().GetIndex()
		if slotKeyOf(other) == slotKeyOf(t) && otherVersion && tasks.Ready(other) {
			return true
		}
	}
	return false
}

// noNodeFits reports whether no suitable node has room for a task, or its preassigned node has not.
func noNodeFits(view *store.View, t *swarmv1.Task) bool {
	for n := range view.Nodes.All() {
		if fits(view, t, n) {
			return false
		}
	}
	return true
}

// hasRoom reports whether a node has the memory, the GPUs, the host port and the place that a task needs. Other
// tasks of the same slot must give way.
func hasRoom(view *store.View, t *swarmv1.Task, n *swarmv1.Node) bool {
	memory, gpus, siblings := int64(nodeMemory), nodeGPUs, uint64(0)
	for other := range view.Tasks.ByNode(n.GetId()) {
		if !tasks.Occupies(other) || slotKeyOf(other) == slotKeyOf(t) {
			continue
		}
		memory, gpus = memory-reserved(other), gpus-gpusOf(other)
		if other.GetServiceId() == t.GetServiceId() {
			siblings++
		}
	}
	if keepsPlaceForFirst(view, t, n) {
		memory, gpus, siblings = memory-reserved(t), gpus-gpusOf(t), siblings+1
	}
	limit := t.GetSpec().GetPlacement().GetMaxReplicas()
	if hasPort(t) {
		limit = 1
	}
	return memory >= reserved(t) && gpus >= gpusOf(t) && (limit == 0 || siblings < limit)
}

func gpusOf(t *swarmv1.Task) int {
	return map[string]int{"--gpus 1": 1, "--gpus 2": 2}[t.GetServiceAnnotations().GetLabels()[skeplabel.Run]]
}

// unbalanced returns a service with skep.rebalance that has two tasks more on one node than on another.
func unbalanced(view *store.View) string {
	for s := range view.Services.All() {
		template := tasks.Template(nil, s, time.Time{})
		labels, placement := s.GetSpec().GetAnnotations().GetLabels(), template.GetSpec().GetPlacement()
		spreadsEvenly := labels[skeplabel.Strategy] == "" && len(placement.GetPreferences()) == 0 && !isScarce(template)
		if labels[skeplabel.Rebalance] == "" || !spreadsEvenly || len(mountsOf(template)) > 0 || isPaused(s) {
			continue
		}
		count, serving := map[string]int{}, uint64(0)
		for t := range view.Tasks.ByService(s.GetId()) {
			if tasks.Serves(t) && tasks.UpToDate(s, t) {
				count[t.GetNodeId()]++
				serving++
			}
		}
		if serving != s.GetSpec().GetReplicated().GetReplicas() || startorder.Reason(view, s).Text != "" {
			continue
		}
		for n := range view.Nodes.All() {
			for _, most := range count {
				if meetsConstraints(template, n) && most > count[n.GetId()]+1 {
					return fmt.Sprintf("%s has too few tasks on %s", s.GetSpec().GetAnnotations().GetName(), n.GetId())
				}
			}
		}
	}
	return ""
}

// attemptsUsedUp reports whether the restart policy allows no further attempt.
func (w *simulatedSwarm) attemptsUsedUp(view *store.View, s *swarmv1.Service, last *swarmv1.Task) bool {
	policy := s.GetSpec().GetTask().GetRestart()
	if !tasks.Ended(last) {
		return false
	}
	switch policy.GetCondition() {
	case swarmv1.RestartPolicy_NONE:
		return true
	case swarmv1.RestartPolicy_ON_FAILURE:
		if last.GetStatus().GetState() == swarmv1.TaskState_COMPLETE {
			return true
		}
	}
	return policy.GetMaxAttempts() > 0
}
