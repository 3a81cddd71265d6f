// Package statusreport makes the answer of skep status from a glance of the doctor. It decides nothing anew: the forecasts, the
// faults and the outages are the doctor's. The package is PURE.
package statusreport

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/ops/doctor"
	"github.com/skep/skep/internal/swarm/ops/notify"
)

// New returns the status for an admin. facts must be those of a manager.
func New(facts doctor.Facts, report doctorreport.Report) swarmstatus.Status {
	status := swarmstatus.Status{
		Time: facts.Now.UTC(), Manager: facts.Swarm.Examiner, Outages: append([]doctorreport.Outage{}, report.Outages...),
		Faults: report.Findings, Advice: report.Notes, Receivers: []swarmstatus.Receiver{},
	}
	for _, m := range facts.Nodes {
		status.Nodes = append(status.Nodes, nodeOf(m))
	}
	receivers := notify.Receivers(facts.Swarm.View)
	for _, q := range notify.Queues(facts.Swarm.View) {
		r := swarmstatus.Receiver{Name: q.Name, IsHeartbeat: receivers[q.Name].IsHeartbeat, Waiting: len(q.Waiting), Error: q.Error}
		if len(q.Refused) > 0 {
			r.Error = cmp.Or(r.Error, q.Refused[0].Address+": "+q.Refused[0].Reason)
		}
		status.Receivers = append(status.Receivers, r)
	}
	status.Stacks = stacksOf(facts, report)
	addFindings(&status, facts.Swarm)
	status.Machines = countMachines(status.Nodes)
	status.Disk = fullestDisk(status.Nodes)
	status.Messages = markReceivers(status.Receivers)
	return status
}

func mark(level swarmstatus.Level, format string, args ...any) swarmstatus.Mark {
	return swarmstatus.Mark{Text: words.Printable(fmt.Sprintf(format, args...)), Level: level}
}

// isSilent reports whether a node that counts as up has not answered.
func isSilent(m doctor.Member) bool { return m.Outcome == doctor.Silent || m.Outcome == doctor.Late }

func nodeOf(m doctor.Member) swarmstatus.Node {
	n := swarmstatus.Node{ID: m.ID, Hostname: m.Hostname, IsManager: m.Manager, State: mark(swarmstatus.Good, "up")}
	switch {
	case m.Down:
		n.State = mark(swarmstatus.Bad, "down")
	case m.ShutsDown:
		n.State = mark(swarmstatus.Warning, "shutting down")
	case isSilent(m):
		n.State = mark(swarmstatus.Bad, "not answering")
	}
	if m.Facts == nil {
		return n
	}
	n.Version = m.Facts.Version
	for _, disk := range m.Facts.Disks {
		if disk.Error != "" || n.Disk != nil && n.Disk.Used >= disk.Used {
			continue
		}
		n.Disk = &swarmstatus.Disk{Dir: disk.Dir, Used: disk.Used, Free: disk.Free, Level: swarmstatus.Plain}
		if disk.Used >= doctor.NearlyFull {
			n.Disk.Level = swarmstatus.Bad
		}
	}
	return n
}

func countMachines(nodes []swarmstatus.Node) swarmstatus.Mark {
	var away []string
	for _, n := range nodes {
		if n.State.Level != swarmstatus.Good {
			away = append(away, n.Hostname+" "+n.State.Text)
		}
	}
	count := fmt.Sprintf("%d of %s", len(nodes)-len(away), words.Count(len(nodes), "machine"))
	if len(away) == 0 {
		return mark(swarmstatus.Plain, "%s", count)
	}
	return mark(swarmstatus.Bad, "%s (%s)", count, words.List(words.First(away, 3)))
}

func fullestDisk(nodes []swarmstatus.Node) swarmstatus.Mark {
	measured := slices.DeleteFunc(slices.Clone(nodes), func(n swarmstatus.Node) bool { return n.Disk == nil })
	if len(measured) == 0 {
		return mark(swarmstatus.Warning, "unknown")
	}
	n := slices.MaxFunc(measured, func(a, b swarmstatus.Node) int { return cmp.Compare(a.Disk.Used, b.Disk.Used) })
	return mark(n.Disk.Level, "%s, %.0f%%", n.Hostname, n.Disk.Used)
}

func markReceivers(all []swarmstatus.Receiver) swarmstatus.Mark {
	messages := 0
	for _, r := range all {
		if r.Error != "" {
			return mark(swarmstatus.Bad, "FAILING")
		}
		if !r.IsHeartbeat {
			messages++
		}
	}
	if messages == 0 {
		return mark(swarmstatus.Bad, "NONE")
	}
	return mark(swarmstatus.Good, "%s", words.Count(messages, "receiver"))
}
