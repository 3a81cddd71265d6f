// Package startorder lets the tasks of a service wait for other services. Users name these in the
// service label skep.after. The package is PURE.
package startorder

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func stackOf(s *swarmv1.Service) string {
	return s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]
}

func namesOf(s *swarmv1.Service) []string { return skeplabel.AfterOf(s.GetSpec().GetAnnotations()) }

// find returns the service that a name in the label of s stands for: one of the same stack before one
// of the swarm. It is nil if there is none yet.
func find(view *store.View, s *swarmv1.Service, name string) *swarmv1.Service {
	if stack := stackOf(s); stack != "" {
		if found := view.Services.ByName(stack + "_" + name); found != nil {
			return found
		}
	}
	return view.Services.ByName(name)
}

// Dependency is a deployed service that another one depends on.
type Dependency struct {
	Service *swarmv1.Service
	// Awaited is set if the tasks of the other service wait for it.
	Awaited bool
}

// Dependencies returns the services that a replacement of a task of s needs. Jobs are not among them.
func Dependencies(view *store.View, s *swarmv1.Service) (all []Dependency) {
	exists := func(name string) bool { return view.Services.ByName(name) != nil }
	for _, d := range skeplabel.DependenciesOf(s.GetSpec().GetAnnotations()) {
		name, isFound := d.Find(stackOf(s), exists)
		if before := view.Services.ByName(name); isFound && !tasks.IsJob(before) {
			all = append(all, Dependency{Service: before, Awaited: d.Awaited})
		}
	}
	return all
}

// Confirmed reports whether the node of a task has had the chance to correct its stored status. After a power cut,
// the store still shows the tasks of machines that are off as running.
type Confirmed func(*swarmv1.Task) bool

// recheckUnconfirmed is the polling interval for Confirmed, which changes without an event in the store.
const recheckUnconfirmed = 250 * time.Millisecond

// TaskReason returns why a task of s has to wait, or no wait if it may start. If recheck is set, the reason may end then
// without a change of the store.
func TaskReason(
	view *store.View, s *swarmv1.Service, t *swarmv1.Task, now time.Time, confirmed Confirmed,
) (reason extension.Wait, recheck time.Time) {
	if s == nil && skeplabel.AfterOf(t.GetServiceAnnotations()) != nil { // it must not start before it is discarded
		return extension.Wait{Text: "its service has been removed", Cause: &swarmv1.Cause{Kind: swarmv1.Cause_OTHER}}, recheck
	}
	if wait, until := firstStartReason(view, s, now); wait.Text != "" {
		return wait, until
	}
	if namesOf(s) == nil {
		return extension.Wait{}, recheck
	}
	isCurrent, version := tasks.UpToDate(s, t), s
	if earlier := versionOf(s, t); !isCurrent && hasRun(view, earlier) {
		reason, version = reasonOf(view, earlier, false), earlier
	} else {
		reason, recheck = AwaitedDeployment(view, s, now)
		reason = cmp.Or(reason, reasonOf(view, s, !isCurrent || isNewVersion(view, s)))
	}
	if reason.Text == "" && isCurrent {
		reason = nodeReason(view, s, t)
	}
	if reason.Text != "" {
		return reason, recheck
	}
	if before := firstUnconfirmed(view, version, confirmed); before != nil {
		name := before.GetSpec().GetAnnotations().GetName()
		return extension.ServiceWait("service %s, until its node has reported", name), now.Add(recheckUnconfirmed)
	}
	return extension.Wait{}, time.Time{}
}

// firstUnconfirmed returns a service that s waits for and that has no confirmed ready task, or nil.
func firstUnconfirmed(view *store.View, s *swarmv1.Service, confirmed Confirmed) *swarmv1.Service {
	counts := func(_ *swarmv1.Service, t *swarmv1.Task) bool { return confirmed(t) }
	for _, name := range namesOf(s) {
		if before := find(view, s, name); before != nil && !tasks.IsJob(before) && !hasReadyTask(view, before, counts) {
			return before
		}
	}
	return nil
}

// Reason returns why the tasks of a service's current version have to wait for another service, or no wait.
func Reason(view *store.View, s *swarmv1.Service) extension.Wait {
	return reasonOf(view, s, namesOf(s) != nil && isNewVersion(view, s))
}

// reasonOf is Reason for a version that is new, or one that has run before. The latter only replaces tasks, so it
// takes any version of another service, and waits neither for another run of a job nor for a service that was removed.
func reasonOf(view *store.View, s *swarmv1.Service, isNew bool) extension.Wait {
	isReplacement := !isNew && !tasks.IsJob(s)
	for _, name := range namesOf(s) {
		before := find(view, s, name)
		fullName := before.GetSpec().GetAnnotations().GetName()
		switch {
		case isReplacement && (before == nil || tasks.IsJob(before)):
		case before == nil:
			return extension.ServiceWait("service %s, which does not exist", name)
		case skeplabel.IsStopped(before) && !(tasks.IsJob(before) && IsComplete(view, before)):
			return extension.ServiceWait("service %s, which is stopped; skep start starts it", fullName)
		case tasks.IsJob(before):
			if tasks.JobFailed(before, view.Tasks.ByService(before.GetId())) {
				return extension.ServiceWait("job %s to complete, but its last run has failed", fullName)
			}
			if !IsComplete(view, before) {
				return extension.ServiceWait("job %s to complete", fullName)
			}
		case !hasReadyTask(view, before, anyVersion):
			return extension.ServiceWait("service %s, which has no healthy task", fullName)
		case isNew && wasRolledBack(before, s):
			return extension.ServiceWait("the new version of service %s, which was rolled back; "+
				"deploy the stack again, or roll this service back", fullName)
		case isNew && !hasReadyTask(view, before, tasks.UpToDate):
			return extension.ServiceWait("the new version of service %s, which has no healthy task", fullName)
		}
	}
	return extension.Wait{}
}

// Stranded reports whether no node can take a task, which may be nil. That includes a task that waits for a service
// which the same drain has stranded.
func Stranded(view *store.View, t *swarmv1.Task) bool { return isStranded(view, t, map[string]bool{}) }

// isStranded is Stranded. seen has the IDs of the services that it has followed.
func isStranded(view *store.View, t *swarmv1.Task, seen map[string]bool) bool {
	if !extension.WaitsForOthers(t.GetStatus()) || seen[t.GetServiceId()] {
		return extension.Stranded(t.GetStatus())
	}
	seen[t.GetServiceId()] = true
	s := view.Services.Get(t.GetServiceId())
	for _, name := range namesOf(s) {
		before := find(view, s, name)
		for other := range view.Tasks.ByService(before.GetId()) {
			sameDrain := extension.NotesOf(other).DrainedNode == extension.NotesOf(t).DrainedNode
			if sameDrain && isStranded(view, other, seen) && !hasReadyTask(view, before, anyVersion) {
				return true
			}
		}
	}
	return false
}

func anyVersion(*swarmv1.Service, *swarmv1.Task) bool { return true }

// hasReadyTask reports whether a task of a service serves, and counts. One is enough: if a node fails, the
// services that need the others must still be able to start. A task does not count if an update is about
// to stop it, or if its node is down: the task of a global service stays there.
func hasReadyTask(view *store.View, s *swarmv1.Service, counts func(*swarmv1.Service, *swarmv1.Task) bool) bool {
	for t := range view.Tasks.ByService(s.GetId()) {
		isLost := view.Nodes.Get(t.GetNodeId()).GetStatus().GetState() == swarmv1.NodeStatus_DOWN
		if tasks.Serves(t) && !isLost && !hasSuccessor(view, t) && counts(s, t) {
			return true
		}
	}
	return false
}

func hasSuccessor(view *store.View, t *swarmv1.Task) bool {
	for next := range view.Tasks.BySlot(t.GetServiceId(), t.GetSlot()) {
		if extension.Predecessor(next) == t.GetId() && !extension.Stranded(next.GetStatus()) {
			return true
		}
	}
	return false
}

// IsComplete reports whether the run of a job is complete, given that it has not failed.
func IsComplete(view *store.View, job *swarmv1.Service) bool {
	var complete uint64
	for t := range view.Tasks.ByService(job.GetId()) {
		switch {
		case !tasks.InRun(job, t):
		case t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE:
			complete++
		case tasks.IsGlobal(job) && tasks.Wanted(t):
			return false
		}
	}
	return complete > 0 && complete >= job.GetSpec().GetReplicatedJob().GetTotalCompletions()
}

// Check returns an error if a service that is about to be stored would wait for itself, directly or by way
// of others.
func Check(view *store.View, s *swarmv1.Service) error {
	if namesOf(s) == nil {
		return nil
	}
	own := s.GetSpec().GetAnnotations().GetName()
	seen := map[string]bool{}
	var follow func(from *swarmv1.Service, path []string) error
	follow = func(from *swarmv1.Service, path []string) error {
		for _, name := range namesOf(from) {
			next := find(view, from, name)
			path := append(slices.Clip(path), name)
			if next != nil && next.GetId() == s.GetId() || next == nil && standsFor(name, from, own) {
				return fmt.Errorf("label %s: the services would wait for each other: %s", skeplabel.After, strings.Join(path, " after "))
			}
			if next == nil || seen[next.GetId()] {
				continue
			}
			seen[next.GetId()] = true
			if err := follow(next, path); err != nil {
				return err
			}
		}
		return nil
	}
	return follow(s, []string{own})
}

// standsFor reports whether a name in the label of a service stands for a new service, which is not
// stored yet.
func standsFor(name string, from *swarmv1.Service, service string) bool {
	stack := stackOf(from)
	return name == service || stack != "" && stack+"_"+name == service
}
