package pages

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

const (
	manyProblems = 25 // the most problems that the overview lists
	manyStacks   = 10 // and the most stacks
	manyDown     = 5  // if more nodes are down, they are listed as one problem
)

// overview is the first page.
type overview struct {
	Count int // of problems
	// Nodes and Services are the first problems. The faults of skep doctor go between them, since
	// those of machines cause those of services.
	Nodes, Services []*problem
	More            int    // problems that are not listed
	Risks           []risk // the first ones
	MoreRisks       int
	Totals          totals
	Stacks          []*stack // the first ones
	MoreStacks      int
	Topology        topology
}

// problem is something that needs attention.
type problem struct {
	State   state
	Kind    string // service or node
	ID      string
	Name    string
	Address string
	Summary string
	Reason  reason
	Since   time.Time
	Paused  bool // the update, which can be rolled back
	// Release is the stack if skep deploy has made the service. A rollback then takes the whole stack back.
	Release string
	// LacksData is set if a replica waits for its volume. That does not end by itself.
	LacksData bool
	// Symptoms are the services that only wait for the end of this problem. They have no rows of their own.
	Symptoms     []*problem
	MoreSymptoms int // that are not listed
}

// totals are sums over the cluster.
type totals struct {
	Services, Running, Desired int
	Nodes, Ready, Managers     int
	Containers, Up             int
	CPUs, ReservedCPUs         float64
	Memory, ReservedMemory     int64
}

// Reserves reports whether anything has a reservation.
func (t totals) Reserves() bool { return t.ReservedCPUs > 0 || t.ReservedMemory > 0 }

// OnlyRisks reports whether all is well for now, but some stack is not protected.
func (o overview) OnlyRisks() bool { return o.Count == 0 && len(o.Risks) > 0 }

// RiskCount returns the number of stacks that are not protected.
func (o overview) RiskCount() int { return len(o.Risks) + o.MoreRisks }

func overviewOf(v *model.View, status *status, now time.Time) overview {
	all := problemsOf(v)
	o := overview{Count: len(all), More: max(0, len(all)-manyProblems), Totals: totalsOf(v), Topology: topologyOf(v, now)}
	for _, p := range all[:len(all)-o.More] {
		if p.Kind == "node" {
			o.Nodes = append(o.Nodes, p)
			continue
		}
		if s := v.Service(p.ID); p.LacksData && status.outageOf(cmp.Or(s.Stack, s.Name), s.Stack == "") != nil {
			p.Reason.Message = "" // the outage has the ways out, and a newer estimate than the task has stored
		}
		o.Services = append(o.Services, p)
	}
	risks := status.risks()
	o.MoreRisks = max(0, len(risks)-manyStacks)
	o.Risks = risks[:len(risks)-o.MoreRisks]
	stacks := stackRows(v, stacksOf(v, nil), status)
	slices.SortStableFunc(stacks, func(a, b *stack) int { return cmp.Compare(severity(a.State), severity(b.State)) })
	o.MoreStacks = max(0, len(stacks)-manyStacks)
	o.Stacks = stacks[:len(stacks)-o.MoreStacks]
	return o
}

// nodeProblems returns a problem for each node that is not ready, or one for all if they are many.
func nodeProblems(nodes []*model.Node) []*problem {
	var all []*problem
	for _, n := range nodes {
		if n.Health() != model.Healthy {
			all = append(all, &problem{
				State: nodeState(n), Kind: "node", ID: n.ID, Name: n.Name, Address: "/nodes/" + n.ID,
				Summary: nodeSummary(n), Reason: reason{explainNode(n), n.Message},
			})
		}
	}
	if len(all) <= manyDown {
		return all
	}
	first := *all[0]
	first.ID, first.Name, first.Address = "nodes", plural(len(all), "node", "nodes"), "/nodes?q="+url.QueryEscape(first.State.Word)
	if slices.ContainsFunc(all, func(p *problem) bool { return p.State != first.State }) {
		first.State.Word, first.Address = "not ready", "/nodes"
	}
	if slices.ContainsFunc(all, func(p *problem) bool { return p.Reason != first.Reason }) {
		first.Reason = reason{}
	}
	first.Summary = "Among them " + namesOf(all[:manyDown])
	return []*problem{&first}
}

func nodeSummary(n *model.Node) string {
	tasks := 0
	for _, t := range n.Tasks {
		if t.Running() {
			tasks++
		}
	}
	if tasks > 0 {
		return "Node, last seen with " + plural(tasks, "task", "tasks")
	}
	return "Node" // it may have containers, or tasks that the user does not see
}

func namesOf(all []*problem) string {
	var names []string
	for _, p := range all {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// severity returns a sort key that puts the worst state first.
func severity(s state) int {
	return [...]int{model.Failed: 0, model.Waiting: 1, model.Healthy: 2, model.Inactive: 2}[s.Health]
}

// missing returns how many tasks a service lacks. Desired does not include the completed tasks of jobs.
func missing(s *model.Service) int { return max(0, s.Desired-s.Running-s.Finished) }

// troubleState returns the state of a service that lacks tasks, or has a problem.
func troubleState(s *model.Service) state {
	hasEnded := len(s.Tasks) > 0 && !slices.ContainsFunc(s.Tasks, (*model.Task).Active)
	switch {
	case hasEnded && s.Problem == "": // between two attempts, a crash loop of skep has no active task either
		return state{model.Failed, "ended"}
	case s.Pending:
		out := state{model.Failed, "degraded"}
		if s.Running == 0 {
			out.Word = "pending"
		}
		switch s.Cause.GetKind() {
		case swarmv1.Cause_WAITS_FOR_SERVICE, swarmv1.Cause_WAITS_FOR_NODE, swarmv1.Cause_VOLUME_BUSY:
			out.Health = model.Waiting
		}
		return out
	case s.Problem != "":
		return state{model.Failed, "failing"}
	case s.Update != nil && s.Update.State == "updating":
		return state{model.Waiting, "updating"}
	case s.Running == 0:
		return state{model.Waiting, "starting"}
	}
	return state{model.Waiting, "degraded"}
}

// problemOf returns what is wrong with a service, if anything is.
func problemOf(s *model.Service) (problem, bool) {
	p := problem{Kind: "service", ID: s.ID, Name: s.Name, Address: "/services/" + s.ID}
	if s.Stopped {
		return p, false
	}
	p.State, p.Reason = troubleState(s), reasonOf(s.Cause, s.Problem)
	var summary []string
	n := missing(s)
	switch {
	case n == 0 && s.Pending:
		summary = append(summary, "A new task waits")
	case n == 0 && s.Problem != "":
		summary = append(summary, "A task has failed")
	}
	if u := s.Update; u != nil && u.Paused() {
		p.Paused = true
		p.State = state{model.Failed, pauseWord(u)}
		if s.Labels[skeplabel.Compose] == "true" {
			p.Release = s.Stack
		}
		if u.All > 0 {
			summary = append(summary, fmt.Sprintf("%d of %d tasks updated", u.Done, u.All))
		} else {
			summary = append(summary, "It does not go on by itself")
		}
		if p.Reason.Message == "" {
			p.Reason = reason{Message: pauseCause(u)}
		}
	}
	if n > 0 {
		summary = append(summary, count(s.Running)+" of "+plural(s.Desired, "task runs", "tasks run"))
		if s.Problem == "" || s.Pending { // in a crash loop, the tasks are younger than the trouble
			p.Since = troubleSince(s)
		}
		if p.Reason == (reason{}) && slices.ContainsFunc(s.Tasks, (*model.Task).Lost) {
			p.Reason.Sentence = "A node with one of its tasks is down."
		}
	}
	if t := firstWithoutData(s); t != nil {
		p.LacksData, p.State = true, state{model.Failed, "waits for data"}
		p.Reason = reason{extension.Explain(swarmv1.Cause_WAITS_FOR_VOLUME), t.Name + " " + t.Error}
	}
	p.Summary = strings.Join(summary, ". ")
	return p, len(summary) > 0
}

// pauseWord returns the state of a paused update.
func pauseWord(u *model.Update) string {
	if u.State == "paused" {
		return "update paused"
	}
	return updateState(u.State)
}

// pauseCause returns the message of a paused update, for the place after its pauseWord. Managers begin it with that word.
func pauseCause(u *model.Update) string { return strings.TrimPrefix(u.Message, pauseWord(u)+" ") }

// firstWithoutData returns the first task of a service that waits for the data of a volume, or nil.
func firstWithoutData(s *model.Service) *model.Task {
	if s.Problem == "" {
		return nil
	}
	for _, t := range s.Tasks {
		if t.State == "pending" && t.Wanted() && t.Cause.GetKind() == swarmv1.Cause_WAITS_FOR_VOLUME {
			return t
		}
	}
	return nil
}

// troubleSince returns the earliest time at which a wanted task that does not run reached its state.
func troubleSince(s *model.Service) (since time.Time) {
	for _, t := range s.Tasks {
		isMissing := t.Wanted() && !t.Running()
		if isMissing && (since.IsZero() || t.Since.Before(since)) {
			since = t.Since
		}
	}
	return since
}

func totalsOf(v *model.View) totals {
	t := totals{Services: len(v.Services), Nodes: len(v.Nodes), Containers: len(v.Containers)}
	for _, s := range v.Services {
		t.Running += s.Running
		t.Desired += max(0, s.Desired-s.Finished)
	}
	for _, c := range v.Containers {
		if c.State == "running" {
			t.Up++
		}
	}
	for _, n := range v.Nodes {
		if n.Manager {
			t.Managers++
		}
		if n.Health() == model.Healthy {
			t.Ready++
			t.CPUs += n.CPUs
			t.Memory += n.Memory
			t.ReservedCPUs += n.ReservedCPUs
			t.ReservedMemory += n.ReservedMemory
		}
	}
	return t
}

// serviceState returns the problem of a service, or one that only has its state.
func serviceState(s *model.Service) problem {
	if p, ok := problemOf(s); ok {
		return p
	}
	switch {
	case s.Stopped:
		return problem{State: state{model.Inactive, "stopped"}}
	case s.DataNotices > 0:
		return problem{State: state{model.Healthy, "running"}, Reason: reason{Sentence: dataAtRisk}}
	case s.ImageNotices > 0:
		return problem{State: state{model.Healthy, "running"}, Reason: reason{Sentence: otherImage}}
	case s.Running > 0:
		return problem{State: state{model.Healthy, "running"}}
	case s.Finished > 0, s.Completed > 0 && s.Completed >= s.Completions:
		return problem{State: state{model.Inactive, "complete"}}
	case s.IsJob():
		return problem{State: state{model.Inactive, "idle"}}
	}
	return problem{State: state{model.Inactive, "no tasks"}}
}
