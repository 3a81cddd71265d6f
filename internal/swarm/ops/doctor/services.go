package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// startTime is how long a task that meets no obstacle may take to start, with its pull and its wait for others.
	startTime = 10 * time.Minute
	// repeatedFailures is the number of failures of one replica within finding.Recent that make a crash loop.
	repeatedFailures = 3
)

// service is a service with its recent record, which is the history of its tasks.
type service struct {
	manager.ServiceCounts
	stored  *swarmv1.Service
	history []*swarmv1.Task // the newest first
	view    *store.View
	now     time.Time
}

// checkServices adds at most one fault for each service, so that it stays the same fault while its symptoms change.
// lostHomes is the result of checkVolumes.
func (w *SwarmFacts) checkServices(v *store.View, now time.Time, lostHomes map[string]*swarmv1.Node) {
	all := manager.CountServices(v, now)
	slices.SortFunc(all, func(a, b manager.ServiceCounts) int { return cmp.Compare(a.Name, b.Name) })
	for _, counts := range all {
		s := service{ServiceCounts: counts, stored: v.Services.ByName(counts.Name), view: v, now: now}
		labels := s.stored.GetSpec().GetAnnotations().GetLabels()
		// An ordinary restore ends before a message is sent.
		if skeplabel.IsRestoring(labels) {
			owner := ownerOf(s.stored)
			f := finding.Finding{Check: finding.Snapshot, Subject: "restore of " + owner, Cause: "The " + owner + " is stopped for a restore."}
			f.Scope = ownerScope(finding.InRestore, owner)
			f.Remedy = restoreRemedy(v, labels)
			if !slices.ContainsFunc(w.Findings, func(other finding.Finding) bool { return other.Key() == f.Key() }) {
				w.Findings = append(w.Findings, f)
			}
			continue
		}
		if skeplabel.IsHeld(s.stored.GetSpec()) {
			w.Notes = append(w.Notes, *s.finding("was created by a deploy that has not started it yet.",
				"If that deploy has ended, run skep deploy again.", time.Time{}))
			continue
		}
		if skeplabel.IsStopped(s.stored) {
			w.Coverage.Set(s.scope(), finding.Removed)
			continue
		}
		s.history = slices.SortedFunc(v.Tasks.ByService(s.stored.GetId()), func(a, b *swarmv1.Task) int {
			return created(b).Compare(created(a))
		})
		if s.isUndoneJob() {
			w.Coverage.Set(s.scope(), finding.Removed)
			w.Notes = append(w.Notes, *s.finding("has failed in a deploy that was rolled back.",
				"Correct it before the next deploy, which runs it again.", time.Time{}))
			continue
		}
		shortage, awaited := s.shortage()
		fault := cmp.Or(s.pausedUpdate(), s.missedRun(), s.crashes(), shortage)
		home, lacksData := lostHomes[ownerOf(s.stored)]
		if isAway(home) || fault != shortage { // an application may also crash for lack of its database
			awaited = home
		}
		switch {
		case fault == nil:
			w.Coverage.Set(s.scope(), s.verdict())
			w.Notes = append(w.Notes, s.advice()...)
		case isAway(awaited) && tasks.IsJob(s.stored):
			w.addFault(*s.finding("cannot finish without that node.", "", now), awaited, false)
		case isAway(awaited):
			w.addFault(*s.finding(s.runs(), "", now), awaited, s.Running == 0)
		case fault != shortage || !lacksData: // otherwise the finding about the data is enough
			w.Findings = append(w.Findings, *fault)
		}
	}
}

// finding returns a finding whose cause continues the service's name. In the remedy, SERVICE stands for that name.
func (s service) finding(cause, remedy string, since time.Time) *finding.Finding {
	kind := "Service "
	if tasks.IsJob(s.stored) {
		kind = "Job "
	}
	return &finding.Finding{
		Check: finding.Replicas, Subject: finding.OfService(s.Name), Scope: s.scope(), Since: since,
		Cause: strings.TrimSpace(kind + s.Name + " " + cause), Remedy: strings.ReplaceAll(remedy, "SERVICE", s.Name),
	}
}

func (s service) scope() finding.Scope {
	return ownerScope(finding.InService, finding.OfService(s.Name))
}

const seeWhy = "See why with docker service ps --no-trunc SERVICE and docker service logs SERVICE."

func (s service) runs() string { return fmt.Sprintf("runs %d of %d tasks. ", s.Running, s.Desired) }

func (s service) pausedUpdate() *finding.Finding {
	if !swarmv1.UpdatePaused(s.stored) {
		return nil
	}
	return s.finding(s.runs()+"Its update is paused.", seeWhy+" Then deploy again."+s.wayBack(), s.UpdateSince)
}

// missedRun returns a fault for a scheduled job from a failed attempt until the next success, and while a run lasts so
// long that the next one is skipped.
func (s service) missedRun() *finding.Finding {
	times := skeplabel.ScheduleOf(s.stored.GetSpec())
	if times == nil || s.Desired == 0 {
		return nil
	}
	const remedy = seeWhy + " Run it anew with docker service update --detach --force SERVICE."
	succeeded := map[tasks.Place]bool{}
	for _, t := range s.history {
		switch place := tasks.PlaceOf(s.stored, t); {
		case t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE:
			succeeded[place] = true
		case succeeded[place], tasks.IsGlobal(s.stored) && !tasks.NodeSuits(s.view.Nodes.Get(t.GetNodeId()), s.stored):
		case hasFailed(t), !tasks.InRun(s.stored, t): // the latter was stopped for the next run
			return s.finding("has not succeeded in its last attempt. "+explain(t), remedy, changed(t))
		}
	}
	began := s.stored.GetJobStatus().GetLastExecution().AsTime()
	due := times.Next(began, began)
	if times.Zone() == nil { // @every counts from the end of a run, which may be longer than the interval
		due = due.Add(time.Hour)
	}
	if s.Running > 0 && s.now.Sub(due) > time.Minute {
		return s.finding("has been running since "+date(began)+", so its next runs are skipped.", remedy, due)
	}
	return nil
}

// crashes returns a fault for a recent kill at the memory limit, and for a replica that keeps failing. Such a loop is
// over when the replica has held somewhat longer than its last failures took, so that a slow loop stays one fault,
// and a few quick failures at a start are soon forgotten.
func (s service) crashes() *finding.Finding {
	failures := map[tasks.Place][]*swarmv1.Task{}
	for _, t := range s.history {
		if s.Desired == 0 || !s.isOwnFailure(t) {
			continue
		}
		if extension.CauseOf(t.GetStatus()).GetKind() == swarmv1.Cause_OUT_OF_MEMORY && s.isRecent(t) {
			return s.finding(s.runs()+explain(t), finding.MemoryRemedy(s.Name), changed(t))
		}
		place := tasks.PlaceOf(s.stored, t)
		failures[place] = append(failures[place], t)
		last := failures[place][0]
		took := changed(last).Sub(changed(t))
		held := s.now.Sub(changed(last))
		if len(failures[place]) == repeatedFailures && took < finding.Recent && held < took+30*time.Second {
			return s.finding("keeps failing, and "+s.runs()+explain(last), seeWhy+s.wayBack(), changed(t))
		}
	}
	return nil
}

// shortage returns a fault if tasks are missing that time alone will not bring, and the node that they wait for, or nil.
func (s service) shortage() (*finding.Finding, *swarmv1.Node) {
	expected := s.Running
	why := ""
	for _, t := range s.history {
		status := t.GetStatus()
		cause := extension.CauseOf(t.GetStatus())
		drained := s.view.Nodes.Get(extension.NotesOf(t).DrainedNode)
		isDrained := tasks.Availability(drained) == swarmv1.NodeSpec_DRAIN
		switch n := s.view.Nodes.Get(t.GetNodeId()); {
		case s.isOwnFailure(t) && s.isRecent(t):
			why = cmp.Or(why, explain(t))
		case !tasks.Active(t), tasks.IsGlobal(s.stored) && tasks.NodeDown(n):
		case n != nil && tasks.NodeDown(n):
			return s.finding(s.runs(), seeWhy, time.Time{}), n
		case tasks.Running(t):
		case isDrained && s.Running > 0 && extension.Unschedulable(status):
			expected++ // the user has taken its place away, and the service goes on
		case isDrained && extension.LacksVolume(status) && !tasks.NodeKeepsData(drained):
			return s.finding("blocks the drain of "+memberOf(drained).Hostname+". "+explain(t), seeWhy, changed(t)), drained
		case !extension.PendingReason(status).EndsByItself(), extension.CheckFails(status):
			awaited := s.view.Nodes.Get(cmp.Or(cause.GetNodeId(), s.lastNode(t)))
			remedy := seeWhy
			if extension.CheckFails(status) {
				remedy += s.wayBack()
			}
			return s.finding(s.runs()+explain(t), remedy, time.Time{}), awaited
		case s.now.Sub(created(t)) < startTime:
			expected++
		}
	}
	switch {
	case s.Running >= s.Desired, expected >= s.Desired && why == "":
		return nil, nil
	case s.OutOfRestarts > 0:
		return s.finding(s.runs()+fmt.Sprintf("Exited with 0 and not restarted: %d.", s.OutOfRestarts),
			seeWhy+" Start it again with docker service update --force SERVICE.", time.Time{}), nil
	}
	return s.finding(s.runs()+why, seeWhy+s.wayBack(), time.Time{}), nil
}

// lastNode returns the ID of the node that the replica of t had last, or "".
func (s service) lastNode(t *swarmv1.Task) string {
	for _, other := range s.history {
		if other.GetNodeId() != "" && tasks.PlaceOf(s.stored, other) == tasks.PlaceOf(s.stored, t) {
			return other.GetNodeId()
		}
	}
	return ""
}

// advice returns the notes about a service that has no fault.
func (s service) advice() (notes []finding.Finding) {
	// A rollback that a user has requested keeps the other spec.
	isRolledBack := s.stored.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_ROLLBACK_COMPLETED
	if isRolledBack && s.stored.GetPreviousSpec() == nil && s.now.Sub(s.UpdateSince) < 24*time.Hour {
		f := s.finding("was rolled back, because its update has failed.", seeWhy, s.UpdateSince)
		f.Subject = "update of " + f.Subject
		f.IsEvent = true
		notes = append(notes, *f)
	}
	if s.Exited > 0 {
		notes = append(notes, *s.finding("has exited with 0 in a replica, and on-failure does not restart it.",
			"If it is meant to keep running, start it with docker service update --force SERVICE.", time.Time{}))
	}
	if s.Running < s.Desired || len(s.Pending) > 0 {
		notes = append(notes, *s.finding(s.runs()+"New ones have not started yet.",
			"Watch them with docker service ps SERVICE.", time.Time{}))
	}
	return notes
}

// isOwnFailure reports whether a task of the service's present version has failed.
func (s service) isOwnFailure(t *swarmv1.Task) bool {
	return hasFailed(t) && tasks.Counts(s.stored, t) && tasks.UpToDate(s.stored, t)
}

func (s service) isRecent(t *swarmv1.Task) bool { return s.now.Sub(changed(t)) < finding.Recent }

func hasFailed(t *swarmv1.Task) bool {
	return tasks.EndedItself(t) && t.GetStatus().GetState() != swarmv1.TaskState_COMPLETE
}

// explain says why a task waits or has failed. It quotes only managers: a node's error may contain a program's output.
func explain(t *swarmv1.Task) string {
	if !tasks.WasAssigned(t) && t.GetStatus().GetErr() != "" {
		return "A new task is pending: " + t.GetStatus().GetErr() + "."
	}
	return extension.Explain(extension.CauseOf(t.GetStatus()).MainKind())
}

func created(o store.Object) time.Time { return o.GetMeta().GetCreatedAt().AsTime() }

// changed returns when a task got its status, by the managers' clock if that is known.
func changed(t *swarmv1.Task) time.Time {
	return cmp.Or(t.GetStatus().GetAppliedAt(), t.GetStatus().GetTimestamp()).AsTime()
}
