package statusreport

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// addProtection sets Homes, Losses and Protection.
func (w swarm) addProtection(stack *swarmstatus.Stack, data []stackdata.Item) {
	var homes []string // IDs
	lacksStandby := false
	isAway := false
	hasSilentHome := false
	for _, item := range data {
		if item.Place != stackdata.AtHome || !item.NeedsHome || item.Record.Node.ID == "" {
			continue
		}
		home := records.DescribeNode(w.view, item.Record.Node)
		homes = lists.AppendNew(homes, home.ID)
		stack.Homes = lists.AppendNew(stack.Homes, words.Printable(home.String()))
		lacksStandby = lacksStandby || records.StandbyOf(w.view, item.Name) == nil
		isAway = isAway || home.Down || home.Removed || item.Record.State == localvolume.Missing
		hasSilentHome = hasSilentHome || isSilent(w.nodes[home.ID])
	}
	slices.Sort(stack.Homes)
	isIdle := stack.Running == 0 && len(stack.Forecast.Losses) == 0
	isUnchecked := w.hasUncheckedService(stack, data) || isIdle && len(homes) > 0
	isOwn := func(o doctorreport.Outage) bool { return o.Name == stack.Name && o.IsService == stack.IsService }
	outage := slices.IndexFunc(w.report.Outages, isOwn)
	switch worst := markWorstLoss(stack.Forecast, homes, lacksStandby); {
	case outage >= 0:
		stack.Protection = markOutage(w.report.Outages[outage])
	case isAway:
		stack.Protection = mark(swarmstatus.Bad, "DATA IS AWAY")
	case hasSilentHome:
		stack.Protection = mark(swarmstatus.Bad, "HOME DOES NOT ANSWER")
	case worst.Level == swarmstatus.Good && isUnchecked:
		stack.Protection = mark(swarmstatus.Warning, "NOT CHECKED: no task")
	case worst.Level == swarmstatus.Good && isIdle:
		stack.Protection = mark(swarmstatus.Plain, "-")
	default:
		stack.Protection = worst
	}
	// The forecast is about the tasks that run. While some are missing, its good answers are not about the whole stack.
	isPartial := outage >= 0 || isAway || hasSilentHome || isUnchecked
	for _, m := range w.Nodes {
		answer := explainLoss(stack.Forecast.Without(m.ID))
		if isPartial && answer.Level == swarmstatus.Good {
			answer = mark(swarmstatus.Warning, "NOT CHECKED until all its services run")
		}
		if !m.Down {
			stack.Losses = append(stack.Losses, swarmstatus.Loss{Hostname: m.Hostname, Answer: answer})
		}
	}
}

// hasUncheckedService reports whether the forecast lacks a service that matters. It follows the tasks that have a node, so it
// says nothing about a service that waits for one, or about the data of a service that was scaled to 0.
func (w swarm) hasUncheckedService(stack *swarmstatus.Stack, data []stackdata.Item) bool {
	return slices.ContainsFunc(stack.Services, func(listed swarmstatus.Service) bool {
		s := w.view.Services.ByName(listed.Name)
		isPlaced := func(t *swarmv1.Task) bool { return tasks.Wanted(t) && tasks.Occupies(t) }
		if tasks.IsJob(s) || skeplabel.IsStopped(s) || slices.ContainsFunc(slices.Collect(w.view.Tasks.ByService(s.GetId())), isPlaced) {
			return false
		}
		ownsData := func(item stackdata.Item) bool { return item.Service == s && item.Record.Owner == listed.Name }
		return w.counts[listed.Name].Desired > 0 || slices.ContainsFunc(data, ownsData)
	})
}

func markOutage(o doctorreport.Outage) swarmstatus.Mark {
	switch {
	case o.To == "":
		return mark(swarmstatus.Bad, "IS DOWN")
	case o.ReturnsIn == 0:
		return mark(swarmstatus.Bad, "IS DOWN, starting")
	}
	return mark(swarmstatus.Bad, "IS DOWN, back in %s", words.Duration(o.ReturnsIn))
}

// markWorstLoss sums up a forecast. The answer for the home counts, unless the loss of another machine would be worse.
func markWorstLoss(answer *forecast.Stack, homes []string, lacksStandby bool) swarmstatus.Mark {
	if len(answer.Losses) == 0 {
		return mark(swarmstatus.Good, "goes on")
	}
	worst := slices.MaxFunc(answer.Losses, func(a, b forecast.Loss) int {
		return slices.Compare(gravity(a, homes), gravity(b, homes))
	})
	switch o := worst.Obstacle; {
	case o == nil && len(worst.LeftBehind) > 0:
		return mark(swarmstatus.Bad, "back WITHOUT ITS DATA")
	case o == nil && worst.MaxLoss > 0:
		return mark(swarmstatus.Good, "back in %s, loses %s", words.Duration(worst.Outage), words.Duration(worst.UsualLoss))
	case o == nil:
		return mark(swarmstatus.Good, "back in %s", words.Duration(worst.Outage))
	case o.IsPending:
		return mark(swarmstatus.Warning, "NOT PROTECTED YET")
	case !slices.Contains(homes, worst.NodeID):
		return mark(swarmstatus.Bad, "STAYS DOWN without %s", worst.Hostname)
	}
	return mark(swarmstatus.Bad, "STAYS DOWN: %s", shortReason(worst.Obstacle.Cause, lacksStandby))
}

// gravity ranks the losses of a stack.
func gravity(l forecast.Loss, homes []string) []int64 {
	traits := []bool{
		l.Obstacle != nil && !l.Obstacle.IsPending, l.Obstacle != nil, len(l.LeftBehind) > 0, slices.Contains(homes, l.NodeID),
	}
	var rank []int64
	for _, isTrue := range traits {
		rank = append(rank, int64(lists.CompareBools(isTrue, false)))
	}
	return append(rank, int64(l.MaxLoss), int64(l.Outage))
}

func shortReason(cause forecast.Cause, lacksStandby bool) string {
	switch cause {
	case forecast.NoMajority:
		return "no majority"
	case forecast.NoFailover, forecast.NoStandby, forecast.Starting:
		if lacksStandby {
			return "no standby"
		}
		if cause == forecast.NoFailover {
			return "no failover"
		}
		return "bad standby"
	case forecast.NoTakeover:
		return "no failover"
	case forecast.NoImage:
		return "no image"
	case forecast.NoNode:
		return "no node"
	case forecast.NoRestart:
		return "no restart"
	case forecast.Dependency:
	}
	return string(cause)
}

// explainLoss returns the whole answer for one machine.
func explainLoss(l forecast.Loss) swarmstatus.Mark {
	switch {
	case l.Outcome == forecast.GoesOn:
		return mark(swarmstatus.Good, "goes on")
	case l.Obstacle != nil && l.Obstacle.IsPending:
		return mark(swarmstatus.Warning, "stays down for now: %s", l.Obstacle.Reason)
	case l.Obstacle != nil:
		return mark(swarmstatus.Bad, "STAYS DOWN: %s; %s", l.Obstacle.Reason, l.Obstacle.Remedy)
	}
	text := "back in " + words.Duration(l.Outage)
	if l.MaxLoss > 0 {
		text += fmt.Sprintf(", usually loses %s of writes, at most %s", words.Duration(l.UsualLoss), words.Duration(l.MaxLoss))
	}
	if len(l.LeftBehind) > 0 {
		return mark(swarmstatus.Bad, "%s, WITHOUT %s", text, words.List(l.LeftBehind))
	}
	return mark(swarmstatus.Good, "%s", text)
}

// markSnapshot sums up the last snapshot of a stack and its test.
func (w swarm) markSnapshot(stack *swarmstatus.Stack, data []stackdata.Item) swarmstatus.Mark {
	last := stack.Snapshot
	if last.Time.IsZero() {
		return markMissingSnapshot(stack, data)
	}
	age := words.Age(w.Now.Sub(last.Time)) + " ago"
	switch {
	case w.Swarm.Snapshots.Damage != "":
		return mark(swarmstatus.Bad, "%s, DAMAGED", age)
	case last.Error != "":
		return mark(swarmstatus.Bad, "%s, FAILING", age)
	case len(last.Gaps) > 0:
		return mark(swarmstatus.Bad, "%s, INCOMPLETE", age)
	case stack.Test.HasFailedTest():
		return mark(swarmstatus.Bad, "%s, TEST FAILED", age)
	case last.IsLate(w.Now):
		return mark(swarmstatus.Bad, "%s, LATE", age)
	case stack.Test.Time.IsZero():
		return mark(swarmstatus.Warning, "%s, NOT TESTED", age)
	}
	return mark(swarmstatus.Good, "%s, tested %s ago", age, words.Age(w.Now.Sub(stack.Test.Time)))
}

func markMissingSnapshot(stack *swarmstatus.Stack, data []stackdata.Item) swarmstatus.Mark {
	needsSaving := func(item stackdata.Item) bool { return item.NeedsSaving() && !item.IsLeftOver }
	writes := func(item stackdata.Item) bool { return item.Writes && !item.IsLeftOver }
	switch {
	case stack.Snapshot.Error != "":
		return mark(swarmstatus.Bad, "NONE, FAILING")
	case !stack.Snapshot.Due.IsZero():
		return mark(swarmstatus.Warning, "NONE yet")
	case slices.ContainsFunc(data, needsSaving):
		return mark(swarmstatus.Bad, "NONE")
	case slices.ContainsFunc(data, writes):
		return mark(swarmstatus.Plain, "turned off")
	}
	return mark(swarmstatus.Plain, "no data")
}
