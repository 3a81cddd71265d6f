package doctor

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// unsavedOwners returns the stacks and services that write data which gets no snapshots, although they have not opted out.
// Once snapshots are set up, those are only services outside of stacks.
func unsavedOwners(v *store.View, isSetUp bool) []string {
	var owners []string
	for s := range v.Services.All() {
		isInStack := s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack] != ""
		if isSetUp && isInStack {
			continue
		}
		needsSaving := func(item stackdata.Item) bool { return item.NeedsSaving() && !item.IsLeftOver }
		if slices.ContainsFunc(stackdata.Of(v, []*swarmv1.Service{s}), needsSaving) {
			owners = append(owners, ownerOf(s))
		}
	}
	slices.Sort(owners)
	return slices.Compact(owners)
}

func (d *diagnosis) checkSnapshots() {
	o := d.Swarm.Snapshots
	d.report.Snapshots = o.Stacks
	d.report.Tests = o.Tests
	var lacking []string
	for _, m := range d.Nodes {
		if m.Manager && m.Facts != nil && m.Facts.LacksRestic {
			lacking = append(lacking, m.Hostname)
		}
	}
	if o.Schedule == "" {
		d.adviseSetup(lacking)
		return
	}
	d.checkSchedule(o)
	d.checkGaps(o)
	d.checkTests(o)
	for _, name := range lacking {
		d.fault(finding.Snapshot, name, "restic is missing on "+name+".", "Install it there: any manager may have to save snapshots.")
	}
	for _, owner := range d.Swarm.Unsaved {
		d.snapshotFault(ownerScope(finding.InSnapshot, owner), "data of "+owner,
			"No snapshot has the data of "+owner+": only stacks are saved.",
			"Deploy it in a stack. To do without snapshots of it, run docker service update --label-add "+
				skeplabel.Snapshot+"=false "+strings.TrimPrefix(owner, finding.OfService(""))+".")
	}
}

func (d *diagnosis) snapshotFault(scope finding.Scope, subject, cause, remedy string, owners ...string) {
	d.add(finding.Finding{
		Check: finding.Snapshot, Subject: printable(subject), Scope: scope, Cause: printable(cause), Remedy: printable(remedy), Owners: owners,
	})
}

// adviseSetup adds a note if the swarm has data, but no snapshots. lacking has the managers without restic.
func (d *diagnosis) adviseSetup(lacking []string) {
	if len(d.Swarm.Unsaved) == 0 {
		return
	}
	remedy := "Run skep snapshot setup REPOSITORY, which saves each stack daily."
	if len(lacking) > 0 {
		remedy = "Install restic on " + someOf(lacking) + ". " + remedy
	}
	d.note(finding.Snapshot, "", "No snapshot has the data of "+someOf(d.Swarm.Unsaved)+".", remedy, d.Swarm.Unsaved...)
}

// checkGaps adds a fault for each gap of the last snapshot of a stack. Only a new snapshot ends such a fault.
func (d *diagnosis) checkGaps(o snapshot.Overview) {
	for _, stack := range slices.Sorted(maps.Keys(o.Stacks)) {
		for _, g := range o.Stacks[stack].Gaps {
			d.snapshotFault(ownerScope(finding.InSnapshot, finding.OfStack(stack)), g.Name+" of stack "+stack,
				fmt.Sprintf("The last snapshot of stack %s %s.", stack, g.Text()),
				g.Remedy+" Then run skep snapshot create "+stack+".")
		}
	}
}

// checkTests adds a fault for each stack whose last test has failed, or whose next one is overdue.
func (d *diagnosis) checkTests(o snapshot.Overview) {
	for _, stack := range slices.Sorted(maps.Keys(o.Tests)) {
		owner := finding.OfStack(stack)
		scope := ownerScope(finding.InTest, owner)
		if test := o.Tests[stack]; test.Error != "" {
			d.snapshotFault(scope, "test of "+owner, withError("The snapshot of "+owner+" has failed its test", test.Error),
				"Run skep snapshot test "+stack+", which shows the log of a service that fails. If a service cannot work in isolation, add "+
					skeplabel.SnapshotTest+"=false to its deploy.labels.")
		} else if d.isLate(test) {
			d.snapshotFault(scope, "test of "+owner, "The test of the snapshot of "+owner+" is hours late.",
				"Run skep snapshot test "+stack+".")
		}
	}
}

// testLeftovers returns a fault for each test of a snapshot that the leader has long failed to remove.
func testLeftovers(v *store.View, now time.Time) (faults []finding.Finding) {
	for stored := range v.Resources.ByKind(snapshot.TestKind) {
		if test := snapshot.TestOf(stored); test.Error != "" && now.Sub(test.Alive) > startTime {
			faults = append(faults, finding.Finding{
				Check: finding.Snapshot, Subject: test.Name, Remedy: "skep keeps trying. If a node is gone for good, remove it from the swarm.",
				Cause: withError("The data of the snapshot test "+test.Name+" cannot be removed", test.Error),
			})
		}
	}
	return faults
}

// withoutTests returns a view that lacks the services and the data of the tests of snapshots. A test reports its own result.
func withoutTests(s *store.Store, v *store.View) *store.View {
	if len(slices.Collect(v.Resources.ByKind(snapshot.TestKind))) == 0 {
		return v
	}
	draft, err := s.Draft(v, func(tx *store.Tx) (err error) {
		for service := range v.Services.All() {
			if skeplabel.IsInTest(service) {
				err = errors.Join(err, tx.Delete(service))
			}
		}
		for r := range records.All(v) {
			if skeplabel.TestOf(r.Name) != "" {
				err = errors.Join(err, records.Delete(tx, r.Name))
			}
		}
		return err
	})
	if err != nil { // the report then has more than is needed
		return v
	}
	return draft
}

// checkSchedule adds the faults of work that has failed or is overdue. The swarm's state needs no node, so its failure
// points to the repository, and includes all other failures.
func (d *diagnosis) checkSchedule(o snapshot.Overview) {
	var failed, late []string
	check := func(scope finding.Scope, name string, s snapshot.Status, cause, remedy string) {
		switch {
		case s.Error != "" && o.Swarm.Error != "":
			failed = append(failed, name)
		case s.Error != "":
			d.snapshotFault(scope, name, withError(cause, s.Error), remedy)
		case d.isLate(s):
			late = append(late, name)
		}
	}
	const retry = "Mend the cause; skep tries again by itself"
	for _, stack := range slices.Sorted(maps.Keys(o.Stacks)) {
		s := o.Stacks[stack]
		owner := finding.OfStack(stack)
		check(ownerScope(finding.InSnapshot, owner), owner, s, "The snapshot of "+owner+" has failed",
			retry+", or with skep snapshot create "+stack+".")
		if s.Time.IsZero() && s.Error == "" {
			d.note(finding.Snapshot, "", printable("There is no snapshot of stack "+stack+" yet."), "Wait, or run skep snapshot create.", owner)
		}
	}
	schedule := finding.Scope{Kind: finding.InSchedule}
	upkeep := finding.Scope{Kind: finding.InUpkeep}
	check(schedule, "the swarm's state", o.Swarm, "", "") // its failure is the common one below
	if o.Damage != "" {
		d.snapshotFault(upkeep, "damage", withError("The repository of the snapshots is damaged", o.Damage), snapshot.DamageRemedy)
	}
	if o.Damage == "" || o.Upkeep.Error != o.Damage {
		check(upkeep, "the upkeep", o.Upkeep, "The repository could not be pruned or checked", retry+".")
	}
	if len(failed) > 0 {
		d.snapshotFault(schedule, "repository", withError("Snapshots fail for "+someOf(failed), o.Swarm.Error),
			retry+", or with skep snapshot create.", failed...)
	}
	if len(late) > 0 {
		d.snapshotFault(schedule, "schedule", "Snapshots are hours late for "+someOf(late)+".",
			"Check whether restic hangs on the leader.", late...)
	}
}

func (d *diagnosis) isLate(s snapshot.Status) bool { return s.IsLate(d.Now) }

// coverSnapshots records the verdicts of snapshots, by the rule of coverage.go. Turning snapshots off mends nothing, so
// their scopes then count as removed.
func (d *diagnosis) coverSnapshots() {
	c := &d.report.Coverage
	o := d.Swarm.Snapshots
	hasSucceeded := func(s snapshot.Status) bool { return !s.Time.IsZero() && s.Error == "" && !d.isLate(s) }
	for owner := range c.Owners {
		c.Set(ownerScope(finding.InSnapshot, owner), finding.Removed)
		c.Set(ownerScope(finding.InTest, owner), finding.Removed)
	}
	for stack, test := range o.Tests {
		isForgiven := test.Error == "" && !test.FailingSince.IsZero() // tests were turned off after a failure
		c.Set(ownerScope(finding.InTest, finding.OfStack(stack)), verdictOfWish(!isForgiven, hasSucceeded(test)))
	}
	hasAllSucceeded := hasSucceeded(o.Swarm)
	for stack, s := range o.Stacks {
		c.Record(ownerScope(finding.InSnapshot, finding.OfStack(stack)), hasSucceeded(s))
		hasAllSucceeded = hasAllSucceeded && s.Error == ""
	}
	isSetUp := o.Schedule != ""
	c.Set(finding.Scope{Kind: finding.InSchedule}, verdictOfWish(isSetUp, hasAllSucceeded))
	// A repository that was never checked has replaced the one with the fault.
	hasPassed := o.Upkeep.Error == "" && o.Damage == ""
	c.Set(finding.Scope{Kind: finding.InUpkeep}, verdictOfWish(!o.Upkeep.Tried.IsZero(), hasPassed))
}

func withError(cause, text string) string {
	return strings.TrimRight(printable(cause+": "+text), ". ") + "."
}

func someOf(names []string) string { return printable(words.List(words.First(names, 5))) }

// restoreRemedy says what ends the restore that holds a service with these labels.
func restoreRemedy(v *store.View, labels map[string]string) string {
	h := records.RestoreOf(v, labels[swarmv1.LabelStack])
	if h == nil { // an earlier release has begun or interrupted it
		return "Run " + skeplabel.RestoreCommand(labels) + " again if that was interrupted."
	}
	return "Wait: the leader finishes it by itself. Or undo it: skep volume move --cancel --stack " + labels[swarmv1.LabelStack] + "."
}

// stuckHandovers returns a fault for each import or restore that cannot finish.
func stuckHandovers(v *store.View) (faults []finding.Finding) {
	for _, h := range records.Handovers(v) {
		if h.Error == "" || !h.Ended.IsZero() || slices.ContainsFunc(h.Stacks, skeplabel.IsTestStack) {
			continue
		}
		faults = append(faults, finding.Finding{
			Check: finding.Volume, Subject: h.Kind.String() + " " + h.ID, Scope: finding.Scope{Kind: finding.InStore},
			Cause:  fmt.Sprintf("The %s of %s cannot finish, and its services wait: %s.", h.Kind, someOf(h.Names()), h.Error),
			Remedy: "You can " + records.StuckRemedy(h) + ".", Owners: ownersOf(h.Stacks, finding.OfStack),
		})
	}
	cleanFindings(faults)
	return faults
}
