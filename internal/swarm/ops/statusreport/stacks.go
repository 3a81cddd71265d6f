package statusreport

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// swarm has what the stacks of one status share.
type swarm struct {
	doctor.Facts
	view   *store.View
	report doctorreport.Report
	counts map[string]manager.ServiceCounts // by the name of the service
	nodes  map[string]doctor.Member         // by ID
}

// stacksOf returns a stack for each forecast, so it leaves out the same services.
func stacksOf(facts doctor.Facts, report doctorreport.Report) []swarmstatus.Stack {
	w := swarm{
		Facts: facts, view: facts.Swarm.View, report: report,
		counts: map[string]manager.ServiceCounts{}, nodes: map[string]doctor.Member{},
	}
	for _, counts := range manager.CountServices(w.view, w.Now) {
		w.counts[counts.Name] = counts
	}
	for _, m := range facts.Nodes {
		w.nodes[m.ID] = m
	}
	byTitle := map[string][]*swarmv1.Service{}
	for s := range w.view.Services.All() {
		if !skeplabel.IsOneOff(s) {
			title := forecast.For(s).Title()
			byTitle[title] = append(byTitle[title], s)
		}
	}
	all := []swarmstatus.Stack{}
	for _, answer := range facts.Swarm.Forecasts {
		all = append(all, w.stackOf(answer, byTitle[answer.Title()]))
	}
	return all
}

func (w swarm) stackOf(answer *forecast.Stack, services []*swarmv1.Service) swarmstatus.Stack {
	stack := swarmstatus.Stack{Name: answer.Name, IsService: answer.IsService, Forecast: answer, Homes: []string{}}
	slices.SortFunc(services, func(a, b *swarmv1.Service) int { return cmp.Compare(records.NameOf(a), records.NameOf(b)) })
	w.addServices(&stack, services)
	data := stackdata.Of(w.view, services)
	w.addProtection(&stack)
	if !stack.IsService {
		stack.History = history.OfStack(w.view.Resources.ByKind(history.Kind), stack.Name).History()
		stack.History.Events = history.EventsOf(w.view.Resources.ByName(history.EventsName(stack.Name)))
		stack.Snapshot = w.Swarm.Snapshots.Stacks[stack.Name]
		stack.Test = w.Swarm.Snapshots.Tests[stack.Name]
	}
	stack.Release = markRelease(stack.History)
	stack.Saved = w.markSnapshot(&stack, data)
	return stack
}

// markRelease names the last deploy that has left something behind.
func markRelease(h history.History) swarmstatus.Mark {
	for _, d := range h.Deploys {
		switch d.Outcome {
		case history.OK:
			return mark(swarmstatus.Plain, "%d", d.Number)
		case history.Failed:
			return mark(swarmstatus.Bad, "%d FAILED", d.Number)
		case history.Unfinished:
			return mark(swarmstatus.Warning, "%d unfinished", d.Number)
		case history.RolledBack:
		}
	}
	return mark(swarmstatus.Plain, "-")
}

// addServices sets Services, and what sums them up.
func (w swarm) addServices(stack *swarmstatus.Stack, services []*swarmv1.Service) {
	worst := swarmstatus.Plain
	stopped := 0
	doubt := ""
	for _, s := range services {
		service := swarmstatus.Service{Name: records.NameOf(s), Tasks: w.markTasks(s), Nodes: w.nodesOf(s), Ports: portsOf(s)}
		stack.Services = append(stack.Services, service)
		if service.Tasks.Level == swarmstatus.Bad || worst == swarmstatus.Plain && service.Tasks.Level == swarmstatus.Warning {
			worst = service.Tasks.Level
		}
		if w.runsOnSilentNode(s) {
			doubt = "?"
		}
		if skeplabel.IsStopped(s) {
			stopped++
		} else if !tasks.IsJob(s) {
			stack.Running += w.counts[service.Name].Running
			stack.Desired += w.counts[service.Name].Desired
		}
	}
	stack.IsStopped = stopped == len(services)
	switch {
	case stack.IsStopped:
		stack.Tasks = mark(swarmstatus.Warning, "stopped")
	case stopped > 0:
		stack.Tasks = mark(worst, "%d/%d%s, %d stopped", stack.Running, stack.Desired, doubt, stopped)
	default:
		stack.Tasks = mark(worst, "%d/%d%s", stack.Running, stack.Desired, doubt)
	}
}

func (w swarm) markTasks(s *swarmv1.Service) swarmstatus.Mark {
	counts := w.counts[records.NameOf(s)]
	isFault := func(f finding.Finding) bool { return f.Subject == finding.OfService(counts.Name) }
	hasFault := slices.ContainsFunc(w.report.Findings, isFault)
	text := fmt.Sprintf("%d/%d", counts.Running, counts.Desired)
	switch {
	case skeplabel.IsStopped(s):
		return mark(swarmstatus.Warning, "stopped")
	case tasks.IsJob(s):
		return w.markJob(s, hasFault)
	case hasFault && counts.Running >= counts.Desired:
		return mark(swarmstatus.Bad, "%s, FAULT", text)
	case hasFault, counts.Running == 0 && counts.Desired > 0:
		return mark(swarmstatus.Bad, "%s", text)
	case counts.Running < counts.Desired:
		return mark(swarmstatus.Warning, "%s", text)
	case w.runsOnSilentNode(s):
		return mark(swarmstatus.Warning, "%s?", text)
	}
	return mark(swarmstatus.Plain, "%s", text)
}

// runsOnSilentNode reports whether a task counts as running only because its node does not count as down yet.
func (w swarm) runsOnSilentNode(s *swarmv1.Service) bool {
	for t := range w.view.Tasks.ByService(s.GetId()) {
		if m := w.nodes[t.GetNodeId()]; tasks.Wanted(t) && tasks.Running(t) && isSilent(m) && !m.Down {
			return true
		}
	}
	return false
}

func (w swarm) markJob(job *swarmv1.Service, hasFault bool) swarmstatus.Mark {
	counts := w.counts[records.NameOf(job)]
	switch {
	case hasFault:
		return mark(swarmstatus.Bad, "FAILED")
	case counts.Running > 0:
		return mark(swarmstatus.Plain, "running")
	case len(counts.Pending) > 0:
		return mark(swarmstatus.Plain, "waiting")
	case skeplabel.ScheduleOf(job.GetSpec()) != nil:
		return mark(swarmstatus.Plain, "scheduled")
	case tasks.JobFailed(job, w.view.Tasks.ByService(job.GetId())): // its release was rolled back
		return mark(swarmstatus.Plain, "failed")
	case startorder.IsComplete(w.view, job):
		return mark(swarmstatus.Plain, "complete")
	}
	return mark(swarmstatus.Plain, "idle")
}

// nodesOf returns the hostnames of the nodes that are up and run a task of a service, sorted.
func (w swarm) nodesOf(s *swarmv1.Service) []string {
	names := []string{}
	for t := range w.view.Tasks.ByService(s.GetId()) {
		if m, exists := w.nodes[t.GetNodeId()]; exists && tasks.Wanted(t) && tasks.Running(t) && !m.Down {
			names = lists.AppendNew(names, m.Hostname)
		}
	}
	slices.Sort(names)
	return names
}

func portsOf(s *swarmv1.Service) []string {
	ports := []string{}
	for _, p := range s.GetEndpoint().GetPorts() {
		if p.GetPublishedPort() != 0 {
			protocol := strings.ToLower(p.GetProtocol().String())
			ports = append(ports, fmt.Sprintf("%d->%d/%s", p.GetPublishedPort(), p.GetTargetPort(), protocol))
		}
	}
	return ports
}
