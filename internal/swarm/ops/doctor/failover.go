package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// failoverFindings returns a note for each recent failover that no later one has outdated, and a fault for each one that has left
// writes on a node that has returned.
func failoverFindings(v *store.View, now time.Time) (faults, notes []finding.Finding) {
	all := records.Failovers(v)
	for _, f := range all {
		copies := records.LostCopies(v, f)
		isOutdated := slices.ContainsFunc(all, func(later *localvolume.Failover) bool {
			return later.Owner == f.Owner && later.From.ID == f.To.ID && later.At.After(f.At)
		})
		if f.IsAutomatic && !isOutdated && now.Sub(f.At) < localvolume.FailoverNews {
			notes = append(notes, failoverEvent(f, len(copies) > 0))
		}
		maps.DeleteFunc(copies, func(_ string, c *localvolume.Copy) bool { return c.Place == "" || v.Nodes.Get(c.Node.ID) == nil })
		if len(copies) > 0 {
			faults = append(faults, lostWritesFault(v, f, copies))
		}
	}
	cleanFindings(faults)
	cleanFindings(notes)
	return faults, notes
}

// failoverEvent returns the note about an automatic failover.
func failoverEvent(f *localvolume.Failover, hasCopies bool) finding.Finding {
	why := fmt.Sprintf("%s after node %s was lost", f.At.Sub(f.LastContact).Round(time.Second), f.From)
	switch f.Cause {
	case localvolume.BrokenDisk:
		why = fmt.Sprintf("because node %s could not write to its disk", f.From)
	case localvolume.NoEngine:
		why = fmt.Sprintf("because the engine of node %s did not answer", f.From)
	case localvolume.UnsteadyNetwork:
		why = fmt.Sprintf("because node %s kept losing its network", f.From)
	default:
	}
	event := finding.Finding{
		Check: finding.Volume, Subject: "failover " + f.ID, Since: f.At, IsEvent: true, Owners: []string{f.Owner},
		Cause:  fmt.Sprintf("The %s has switched to its standby on %s, %s. ", f.Owner, f.To, why),
		Remedy: fmt.Sprintf("Those writes were left on %s. While it is up and has them, a fault says how to save them.", f.From),
	}
	if !hasCopies {
		event.Remedy = fmt.Sprintf("There is nothing to do: the copy on %s has been removed or chosen since.", f.From)
	}
	if f.IsLossless {
		event.Cause += "No write is missing."
		event.Remedy = fmt.Sprintf("Check the network of %s.", f.From)
		return event
	}
	event.Cause += "What was written from " + utc(f.DataTime) + " until the switch is missing."
	return event
}

// leaseOutages returns a sentence for each owner whose lease cannot be renewed without a leader, as far as that shows here.
func leaseOutages(v *store.View, members []Member) (sentences []string) {
	for _, l := range records.Leases(v) {
		isMissing := func(m Member) bool { return m.Facts == nil && (m.ID == l.Home.ID || m.ID == l.Witness.ID) }
		if r := records.Get(v, l.Volumes[0]); r != nil && slices.ContainsFunc(members, isMissing) {
			sentences = append(sentences, printable(fmt.Sprintf(
				"The %s is probably down: without a leader, its home %s serves only while it reaches %s.", r.OwnerText(), l.Home, l.Witness)))
		}
	}
	return sentences
}

// lostWritesFault returns the fault about the copies with a failover's lost writes, which are by volume.
func lostWritesFault(v *store.View, f *localvolume.Failover, copies map[string]*localvolume.Copy) finding.Finding {
	var node localvolume.Node
	var places, exported []string
	for _, name := range slices.Sorted(maps.Keys(copies)) {
		c := copies[name]
		node = c.Node
		places = append(places, c.Place)
		// An archive with the name of a bound volume, and not of its directory, can be imported again.
		if c.IsRenamed {
			name = c.Place
		}
		exported = append(exported, name)
	}
	removal := "Then " + removalOf(node, places, "delete or move")
	if slices.ContainsFunc(places, func(place string) bool { return mayBeCurrent(v, node, place) }) {
		removal = "Delete nothing there now: current data is in that place, or on its way to it"
	}
	return finding.Finding{
		Check: finding.Volume, Subject: "writes before failover " + f.ID, DeletesData: true, Owners: []string{f.Owner},
		Cause: fmt.Sprintf("The copy of %s on node %s %s. Any writes there from after %s are missing from the current data: %s.",
			f.Owner, node, volumestatus.LostWrites, utc(f.DataTime), words.List(places)),
		Remedy: fmt.Sprintf("If you need them, save the copy with skep volume export --node %s -o older-%.6s.tar %s. %s.",
			node, f.ID, strings.Join(exported, " "), removal),
		Scope: finding.Scope{Kind: finding.InStore, Node: memberOf(v.Nodes.Get(node.ID)).Hostname},
	}
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
