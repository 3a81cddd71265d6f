package statusreport

import (
	"fmt"
	"slices"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
)

// addProtection sets Homes, Losses and Protection from the stack's verdict. An outage that has begun comes before that.
func (w swarm) addProtection(stack *swarmstatus.Stack) {
	for _, home := range stack.Forecast.Homes {
		stack.Homes = append(stack.Homes, words.Printable(home))
	}
	for _, loss := range stack.Forecast.Losses {
		stack.Losses = append(stack.Losses, swarmstatus.Loss{Hostname: words.Printable(loss.Hostname), Answer: explainLoss(loss)})
	}
	stack.Protection = markSummary(stack.Forecast)
	if w.hasJustLostHome(stack.Forecast) {
		stack.Protection = mark(swarmstatus.Bad, "HOME DOES NOT ANSWER")
	}
	for _, o := range w.report.Outages {
		if o.Name == stack.Name && o.IsService == stack.IsService {
			stack.Protection = markOutage(o)
		}
	}
}

// hasJustLostHome reports whether a home has lost its vote and does not answer, but does not count as down yet. The verdict is
// then about the death of a second machine, which is not what a user asks.
func (w swarm) hasJustLostHome(answer *forecast.Stack) bool {
	worst := answer.Summary()
	isSilentHome := func(l forecast.Loss) bool { return l.IsHome && isSilent(w.nodes[l.NodeID]) }
	return worst.Obstacle != nil && worst.Obstacle.Cause == forecast.NoMajority && slices.ContainsFunc(answer.Losses, isSilentHome)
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

func markSummary(answer *forecast.Stack) swarmstatus.Mark {
	worst := answer.Summary()
	switch {
	case worst.Outcome == forecast.GoesOn:
		return mark(swarmstatus.Good, "goes on")
	case worst.Outcome == forecast.Returns:
		return markReturn(worst)
	case worst.Outcome != forecast.StaysDown:
		return markDoubt(worst.Doubt.Cause)
	case worst.Obstacle.IsPending:
		return mark(swarmstatus.Warning, "NOT PROTECTED YET")
	case !worst.IsHome:
		return mark(swarmstatus.Bad, "STAYS DOWN without %s", worst.Hostname)
	}
	return mark(swarmstatus.Bad, "STAYS DOWN: %s", shortReason(worst.Obstacle.Cause, answer.LacksStandby))
}

func markReturn(l forecast.Loss) swarmstatus.Mark {
	switch {
	case len(l.LeftBehind) > 0:
		return mark(swarmstatus.Bad, "back WITHOUT ITS DATA")
	case l.MaxLoss > 0:
		return mark(swarmstatus.Good, "back in %s, loses %s", words.Duration(l.Outage), words.Duration(l.UsualLoss))
	}
	return mark(swarmstatus.Good, "back in %s", words.Duration(l.Outage))
}

func markDoubt(cause forecast.DoubtCause) swarmstatus.Mark {
	switch cause {
	case forecast.Idle:
		return mark(swarmstatus.Plain, "-")
	case forecast.DataAway:
		return mark(swarmstatus.Bad, "DATA IS AWAY")
	case forecast.NoTask:
		return mark(swarmstatus.Warning, "NOT CHECKED: no task")
	case forecast.Unready, forecast.NotReady:
		return mark(swarmstatus.Warning, "NOT CHECKED: not ready")
	}
	return mark(swarmstatus.Warning, "NOT CHECKED")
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
		return "no takeover"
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
	case l.Outcome == forecast.NotChecked:
		return mark(swarmstatus.Warning, "NOT CHECKED: %s", l.Doubt.Reason)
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
