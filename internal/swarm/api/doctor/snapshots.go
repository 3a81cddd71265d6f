package doctor

import (
	"maps"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// overdue is how long after its time scheduled work counts as missed, although it has not failed.
const overdue = 3 * time.Hour

// isUnsaved reports whether the data of a service gets no snapshots, although it has not opted out.
func (w *SwarmFacts) isUnsaved(s *swarmv1.Service) bool {
	labels := s.GetSpec().GetAnnotations().GetLabels()
	return !snapshot.OptsOut(labels) && (w.Snapshots.Schedule == "" || labels[swarmv1.LabelStack] == "")
}

func (d *diagnosis) checkSnapshots() {
	o := d.Swarm.Snapshots
	d.report.Snapshots = o.Stacks
	var lacking []string
	for _, m := range d.Nodes {
		if m.Manager && m.Facts != nil && m.Facts.LacksRestic {
			lacking = append(lacking, m.Hostname)
		}
	}
	remedy := "Run skep snapshot setup REPOSITORY, which saves each stack daily."
	if o.Schedule != "" {
		remedy = "Only stacks are saved: use skep deploy, or skep volume export and the label skep.snapshot=false."
		d.checkSchedule(o)
		for _, name := range lacking {
			d.fault(finding.Snapshot, name, "restic is missing on "+name+".", "Install it there: any manager may have to save snapshots.")
		}
	} else if len(lacking) > 0 {
		remedy = "Install restic on " + someOf(lacking) + ". " + remedy
	}
	if owners := slices.Compact(slices.Sorted(slices.Values(d.Swarm.Unsaved))); len(owners) > 0 {
		d.note(finding.Snapshot, "", "No snapshot has the data of "+someOf(owners)+".", remedy)
	}
}

// checkSchedule adds the faults of work that has failed or is overdue. The swarm's state needs no node, so its failure
// points to the repository, and includes all other failures.
func (d *diagnosis) checkSchedule(o snapshot.Overview) {
	var failed, late []string
	check := func(name string, s snapshot.Status, cause, remedy string) {
		f := finding.Finding{Check: finding.Snapshot, Subject: printable(name), Cause: withError(cause, s), Remedy: printable(remedy)}
		switch {
		case s.Error != "" && o.Swarm.Error != "":
			failed, d.report.Included = append(failed, name), append(d.report.Included, f.Key())
		case s.Error != "":
			d.add(f)
		case !s.Due.IsZero() && d.Now.Sub(s.Due) > overdue:
			late = append(late, name)
		}
	}
	const retry = "Mend the cause; skep tries again by itself"
	for _, stack := range slices.Sorted(maps.Keys(o.Stacks)) {
		s := o.Stacks[stack]
		check("stack "+stack, s, "The snapshot of stack "+stack+" has failed", retry+", or with skep snapshot create "+stack+".")
		if s.Time.IsZero() && s.Error == "" {
			d.note(finding.Snapshot, "", printable("There is no snapshot of stack "+stack+" yet."), "Wait, or run skep snapshot create.")
		}
	}
	check("the swarm's state", o.Swarm, "", "") // its failure is the common one below
	check("the upkeep", o.Upkeep, "The repository could not be pruned or checked", retry+".")
	if len(failed) > 0 {
		cause := withError("Snapshots fail for "+someOf(failed), o.Swarm)
		d.faultOf("repository", finding.Snapshot, "", cause, retry+", or with skep snapshot create.")
	}
	if len(late) > 0 {
		d.faultOf("schedule", finding.Snapshot, "", "Snapshots are hours late for "+someOf(late)+".",
			"Check that the leader runs this release of skep, and whether restic hangs there.")
	}
}

func withError(cause string, s snapshot.Status) string {
	return strings.TrimRight(printable(cause+": "+s.Error), ". ") + "."
}

func someOf(names []string) string { return printable(words.List(words.First(names, 5))) }
