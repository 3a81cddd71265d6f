package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// checkForecasts adds a fault for each owner that asks for an automatic failover, and would stay down without some machine.
// While skep is at work on all its obstacles, it gets a note. So does another owner with an obstacle that its user may not expect.
func (w *SwarmFacts) checkForecasts(v *store.View, answers []*forecast.Stack, lostHomes map[string]*swarmv1.Node) {
	for _, answer := range answers {
		owner := answer.Title()
		if _, isLost := lostHomes[owner]; isLost { // it has a fault for that
			continue
		}
		threats := answer.Threats()
		if !answer.AsksForFailover {
			threats = slices.DeleteFunc(threats, func(t forecast.Threat) bool { return t.Cause != forecast.NoImage || t.IsPending })
		}
		scope := ownerScope(finding.InFailover, owner)
		if len(threats) == 0 {
			continue
		}
		if answer.AsksForFailover {
			w.Coverage.Set(scope, finding.Unproven)
		}
		lasting := slices.DeleteFunc(slices.Clone(threats), func(t forecast.Threat) bool { return t.IsPending })
		switch {
		case len(lasting) == 0, !answer.AsksForFailover:
			w.Notes = append(w.Notes, threatFinding(owner, threats))
		case len(lasting) == 1 && lasting[0].Cause == forecast.NoStandby && w.hasFault("standby of "+owner):
		default:
			f := threatFinding(owner, lasting)
			f.Subject = "failover of " + owner
			f.Scope = scope
			w.addFault(f, awayCause(v, lasting), false)
		}
	}
}

// unreachableManagers returns the IDs of the managers that the leader does not reach.
func unreachableManagers(members []Member) []string {
	for _, m := range members {
		if m.Facts != nil && m.Facts.Raft != nil && m.Facts.Raft.Leader == m.ID {
			return m.Facts.Raft.Unreachable
		}
	}
	return nil
}

func threatFinding(owner string, threats []forecast.Threat) finding.Finding {
	var causes, remedies []string
	for _, t := range threats[:min(len(threats), maxThreats)] {
		causes = append(causes, "The "+owner+" "+t.Text()+".")
		remedies = lists.AppendNew(remedies, strings.ToUpper(t.Remedy[:1])+t.Remedy[1:]+".")
	}
	return finding.Finding{Check: finding.Volume, Cause: printable(strings.Join(causes, " ")), Remedy: printable(strings.Join(remedies, " "))}
}

// maxThreats limits the length of a finding.
const maxThreats = 3

// hasFault reports whether a fault has a subject, also one that is part of the fault of a node.
func (w *SwarmFacts) hasFault(subject string) bool {
	all := slices.Concat(append(slices.Collect(maps.Values(w.Consequences)), w.Findings)...)
	return slices.ContainsFunc(all, func(f finding.Finding) bool { return f.Subject == subject })
}

// awayCause returns a node that is away, if its return may end all of some threats, or else nil. While a machine reboots, few
// stacks would survive the loss of a second one.
func awayCause(v *store.View, threats []forecast.Threat) *swarmv1.Node {
	if slices.ContainsFunc(threats, func(t forecast.Threat) bool { return t.Cause == forecast.NoFailover || t.Cause == forecast.NoRestart }) {
		return nil
	}
	for n := range v.Nodes.All() {
		if isAway(n) {
			return n
		}
	}
	return nil
}

// gatheredStacks returns a note for each node that has the data of at least two stacks more than another node, if a stack with a
// standby can move there. Failovers and reboots gather stacks, and nothing moves them back.
func gatheredStacks(v *store.View) (notes []finding.Finding) {
	data := stackdata.Read(v)
	homes := datagroup.HomesByNode(data)
	nodes := slices.SortedStableFunc(v.Nodes.All(), func(a, b *swarmv1.Node) int {
		return cmp.Compare(memberOf(a).Hostname, memberOf(b).Hostname)
	})
	for _, crowded := range nodes {
		id := crowded.GetId()
		count := len(homes[id])
		var commands []string
		for _, r := range slices.Clone(homes[id]) {
			target := emptierNode(data, r, nodes, homes)
			if target == nil {
				continue
			}
			homes[id] = homes[id][1:]
			homes[target.GetId()] = append(homes[target.GetId()], r)
			what := r.Name
			if r.Stack != "" {
				what = "--stack " + r.Stack
			}
			commands = append(commands, "skep volume move "+what+" "+memberOf(target).Hostname)
		}
		if len(commands) > 0 {
			notes = append(notes, finding.Finding{
				Check: finding.Volume, Cause: fmt.Sprintf("The data of %d stacks has gathered on %s, so one failure stops them all.", count, memberOf(crowded).Hostname),
				Remedy: "To spread them, with a short interruption of each that moves, run " + strings.Join(commands, " && ") + ".",
			})
		}
	}
	cleanFindings(notes)
	return notes
}

// emptierNode returns the node with the fewest homes that a record's stack can move to, if that evens them out, or else nil.
func emptierNode(
	data *stackdata.Data, r *localvolume.Record, nodes []*swarmv1.Node, homes map[string][]*localvolume.Record,
) *swarmv1.Node {
	candidates := slices.DeleteFunc(slices.Clone(nodes), func(n *swarmv1.Node) bool {
		return len(homes[n.GetId()])+2 > len(homes[r.Node.ID])
	})
	if len(candidates) == 0 || records.StandbyOf(data.View, r.Name) == nil {
		return nil
	}
	group, err := datagroup.NewGroup(data, r.Name)
	if err != nil {
		return nil
	}
	slices.SortStableFunc(candidates, func(a, b *swarmv1.Node) int { return len(homes[a.GetId()]) - len(homes[b.GetId()]) })
	for _, n := range candidates {
		moving := group.To(n, false)
		isAlone := !slices.ContainsFunc(moving.Records, func(other *localvolume.Record) bool { return other.Owner != "" && other.Stack != r.Stack })
		keepsCopies := moving.KeepsCopiesOn(n.GetId()) || moving.StandbyOn(n.GetId()) != ""
		if isAlone && keepsCopies && len(moving.Records) == len(group.Records) && group.CheckTarget(n) == nil {
			return n
		}
	}
	return nil
}
