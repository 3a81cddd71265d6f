package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// failoverFindings returns a note for each recent failover, a fault for each one that has left writes on a node that has
// returned, and a fault for each owner whose data asks for an automatic failover and would not get it.
func failoverFindings(v *store.View, now time.Time) (faults, notes []finding.Finding) {
	for _, f := range volumes.Failovers(v) {
		if f.IsAutomatic && now.Sub(f.At) < localvolume.FailoverNews {
			notes = append(notes, finding.Finding{
				Check: finding.Volume, Subject: "failover " + f.ID, Since: f.At, IsEvent: true,
				Cause: fmt.Sprintf("The %s has switched to its standby on %s, %s after node %s was lost. "+
					"What was written from %s until the switch is missing.",
					f.Owner, f.To, f.At.Sub(f.LastContact).Round(time.Second), f.From, utc(f.DataTime)),
				Remedy: fmt.Sprintf("Those writes were left on %s. While it is up and has them, skep doctor says how to save them.", f.From),
			})
		}
		maps.DeleteFunc(f.Copies, func(name, place string) bool {
			isHomeAgain := cmp.Or(volumes.Get(v, name), &localvolume.Record{}).Node.ID == f.From.ID
			return place == "" || (isHomeAgain && localvolume.OlderSince(place).IsZero()) // the record lacks its new name
		})
		places := slices.Sorted(maps.Values(f.Copies))
		if len(places) > 0 && v.Nodes.Get(f.From.ID) != nil {
			faults = append(faults, finding.Finding{
				Check: finding.Volume, Subject: "writes before failover " + f.ID, Remedy: keptWritesRemedy(f, places), DeletesData: true,
				Cause: fmt.Sprintf("Node %s has the copy of %s that a failover has given up. Any writes there from after %s are missing from the current data: %s.",
					f.From, f.Owner, utc(f.DataTime), words.List(places)),
				Scope: finding.Scope{Kind: finding.InStore, Node: memberOf(v.Nodes.Get(f.From.ID)).Hostname},
			})
		}
	}
	obstacles, hasFault := volumes.FailoverObstacles(v), map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(obstacles)) {
		r := volumes.Get(v, name)
		if owner := r.OwnerText(); obstacles[name] != nil && !hasFault[owner] && homeProblem(v, r) == "" {
			hasFault[owner] = true
			faults = append(faults, finding.Finding{
				Check: finding.Volume, Subject: "failover of " + owner, Remedy: "Mend the cause, or remove failover: auto.",
				Cause: fmt.Sprintf("The %s would not fail over by itself: %v.", owner, obstacles[name]),
				Scope: ownerScope(finding.InFailover, ownerOfVolume(volumes.Users(v), name)),
			})
		}
	}
	cleanFindings(faults)
	cleanFindings(notes)
	return faults, notes
}

// leaseOutages returns a sentence for each owner whose lease cannot be renewed without a leader, as far as that shows here.
func leaseOutages(v *store.View, members []Member) (sentences []string) {
	for _, l := range volumes.Leases(v) {
		isMissing := func(m Member) bool { return m.Facts == nil && (m.ID == l.Home.ID || m.ID == l.Witness.ID) }
		if r := volumes.Get(v, l.Volumes[0]); r != nil && slices.ContainsFunc(members, isMissing) {
			sentences = append(sentences, printable(fmt.Sprintf(
				"The %s is probably down: without a leader, its home %s serves only while it reaches %s.", r.OwnerText(), l.Home, l.Witness)))
		}
	}
	return sentences
}

func keptWritesRemedy(f *localvolume.Failover, places []string) string {
	node := f.From
	var names, paths, removals []string
	for _, place := range places {
		if localvolume.IsDirectory(place) {
			paths = append(paths, place)
		} else {
			names = append(names, node.String()+"/"+place)
		}
	}
	if len(names) > 0 {
		removals = append(removals, "run docker volume rm "+strings.Join(names, " "))
	}
	if len(paths) > 0 {
		removals = append(removals, fmt.Sprintf("delete or move %s on %s", words.List(paths), node))
	}
	return fmt.Sprintf("If you need them, save the copy with skep volume export --node %s -o older-%.6s.tar %s. Then %s.",
		node, f.ID, strings.Join(places, " "), strings.Join(removals, ", and "))
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
