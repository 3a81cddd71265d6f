package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// WaysOut returns what a user can do about data that a task cannot get, the least lossy first. It offers a command
// only if the managers' checks for that command pass now. Tasks, lists, the doctor and the UI all show this result.
//
// The first record determines the problem. If its data is available, the only way out is a move of all records to one node
// that suits the task. suits may be nil.
func WaysOut(v *store.View, suits func(*swarmv1.Node) bool, volumes ...*localvolume.Record) volumestatus.Ways {
	r := volumes[0]
	a := newAdvice(v, volumes)
	switch home := v.Nodes.Get(records.Successor(v, r.Node.ID)); {
	case r.State == localvolume.Placed && records.Namesake(v, r.Node) != nil && tasks.NodeDown(home):
		a.offerUse(r, "use the data on the new node, if you have put it there, and lose the writes that it lacks", r.Node.String())
	case r.State == localvolume.Placed && home == nil:
		a.offer(volumestatus.Repair, "let the machine join again")
	case r.State == localvolume.Placed && tasks.NodeDown(home):
		a.offer(volumestatus.Repair, "bring the node back")
	case len(r.Silent) > 0:
		a.offer(volumestatus.Repair, "mend that engine")
		a.offerUse(r, "choose a copy, and lose the writes that only other copies have", "NODE")
	case r.State == localvolume.Missing:
		a.offer(volumestatus.Repair, "mount its disk")
		if localvolume.IsDirectory(r.Name) && r.Stack != "" {
			a.offer(volumestatus.Repair, "deploy the stack from its new folder, if you have moved that")
		}
		a.offerUse(r, "name the node that has the current data, and lose the writes that its copy lacks", "NODE")
	case r.State == localvolume.Placed:
		a.offerMove(stackdata.Read(v), suits)
		return a.ways
	default:
		a.offerUse(r, "choose the current copy, and lose the writes that only other copies have", "NODE")
		return a.ways
	}
	a.addLostWith(r)
	if a.offerAutomatic(r) {
		return a.ways
	}
	a.offerFailovers()
	a.offerSnapshot()
	var obstacle error
	for _, lost := range a.volumes {
		obstacle = records.CheckIdle(v, lost, "")
		if obstacle != nil {
			break
		}
	}
	if obstacle == nil {
		a.offerOlderCopy()
		a.offerImport()
		a.offer(volumestatus.GiveUp, "start empty, and lose all of this data"+a.mismatch(), strings.Join(records.NamesOf(a.volumes), " "))
	} else if r.State == localvolume.Missing { // the tasks of a node that is down end without a user
		a.offer(volumestatus.Repair, fmt.Sprintf("prepare to restore it or to start without it (%v)", obstacle))
	}
	return a.ways
}

// advice collects the ways out for some records.
type advice struct {
	view    *store.View
	volumes []*localvolume.Record
	// ofStack has the records of the first record's stack that are in use and have a home.
	ofStack []*localvolume.Record
	ways    volumestatus.Ways
}

func newAdvice(v *store.View, volumes []*localvolume.Record) *advice {
	a := &advice{view: v, volumes: slices.Clone(volumes)}
	if stack := volumes[0].Stack; stack != "" {
		isOther := func(r *localvolume.Record) bool { return r.Stack != stack || r.Node.ID == "" }
		a.ofStack = slices.DeleteFunc(slices.Collect(records.All(v)), isOther)
		// Leave out the data of removed services and earlier deploys: no task waits for it, and it has no standby.
		users := records.Users(v)
		isUnused := func(r *localvolume.Record) bool { return len(users[r.Name]) == 0 }
		if used := slices.DeleteFunc(slices.Clone(volumes), isUnused); len(used) > 0 {
			a.volumes = used
			a.ofStack = slices.DeleteFunc(a.ofStack, isUnused)
		} else {
			a.ofStack = nil
		}
	}
	return a
}

// offer adds a way. Each of the arguments is for one run of the command of skep volume that kind names.
func (a *advice) offer(kind volumestatus.WayKind, text string, arguments ...string) {
	var commands []string
	for _, args := range arguments {
		commands = append(commands, fmt.Sprintf("skep volume %s %s", kind, args))
	}
	a.ways = append(a.ways, volumestatus.Way{Kind: kind, Text: text, Command: strings.Join(commands, " && ")})
}

// arguments returns each name with a suffix, or --stack with that suffix if a.volumes has all data of the stack.
// Otherwise --stack would also move or replace data that has no problem.
func (a *advice) arguments(names []string, suffix string) (all []string) {
	isForeign := func(r *localvolume.Record) bool { return r.Owner != "" && r.Stack != a.ofStack[0].Stack }
	hasAll := len(a.ofStack) > 0 && len(recordsExcept(a.ofStack, records.NamesOf(a.volumes))) == 0
	if hasAll && !slices.ContainsFunc(a.volumes, isForeign) {
		return []string{"--stack " + a.ofStack[0].Stack + suffix}
	}
	for _, name := range names {
		all = append(all, name+suffix)
	}
	return all
}

// offerUse offers skep volume use for r, and for the other data that has the same problem. With a part of it, the stack
// would still wait.
func (a *advice) offerUse(r *localvolume.Record, text, node string) {
	names := []string{r.Name}
	for _, other := range slices.Concat(a.volumes, a.ofStack) {
		if hasSameProblem(r, other) {
			names = lists.AppendNew(names, other.Name)
		}
	}
	slices.Sort(names)
	var arguments []string
	for _, name := range names {
		arguments = append(arguments, name+" "+node)
	}
	a.offer(volumestatus.UseCopy, text, arguments...)
}

func hasSameProblem(a, b *localvolume.Record) bool {
	return a.Node.ID == b.Node.ID && a.State == b.State && len(a.Silent) == len(b.Silent)
}

// mismatch returns a warning if a way that resets a.volumes leaves other data of the stack as it is, or else "".
func (a *advice) mismatch() string {
	if len(recordsExcept(a.ofStack, records.NamesOf(a.volumes))) == 0 {
		return ""
	}
	return " (the stack's other data stays, and may not match)"
}

// addLostWith adds the data that the stack has lost together with r. So all its tasks and volumes get the same advice.
func (a *advice) addLostWith(r *localvolume.Record) {
	for _, other := range recordsExcept(a.ofStack, records.NamesOf(a.volumes)) {
		if hasSameProblem(r, other) {
			a.volumes = append(a.volumes, other)
		}
	}
	slices.SortFunc(a.volumes, func(x, y *localvolume.Record) int { return cmp.Compare(x.Name, y.Name) })
}

// offerAutomatic reports whether an automatic failover of r is under way. If one should be and is not, the first way gets
// the reason.
func (a *advice) offerAutomatic(r *localvolume.Record) bool {
	l, s, err := failover.Expected(a.view, r.Name)
	if s != nil {
		// Tasks store this text, so it cannot count down. The outage in the status does.
		const format = "wait: skep continues on %s by itself, and loses the writes after %s"
		a.offer(volumestatus.Repair, fmt.Sprintf(format, l.Witness, records.DescribeStandby(a.view, s).TimeText()))
		slices.Reverse(a.ways) // waiting is enough, so it comes first
		return true
	}
	if l == nil {
		_, obstacles := failover.WantedLeases(a.view)
		err = obstacles[r.Name]
	}
	if err != nil {
		a.ways[0].Text += fmt.Sprintf(" (skep does not fail over by itself: %v)", err)
	}
	return false
}

// offerFailovers adds a way for each standby. If its failover would be refused, the way names the obstacle: a user
// must not give data up without knowing of its copy.
//
// If the standbys have only a part of the data, a.volumes keeps only the rest, for the ways that lose more.
func (a *advice) offerFailovers() {
	rest := a.volumes
	for _, r := range a.volumes {
		stored := records.StandbyOf(a.view, r.Name)
		if stored == nil || a.view.Nodes.Get(stored.Node.ID) == nil || !slices.Contains(rest, r) {
			continue
		}
		usable, err := failover.CheckFailover(a.view, r.Name)
		s := records.DescribeStandby(a.view, cmp.Or(usable, stored))
		rest = recordsExcept(rest, s.Volumes)
		text := fmt.Sprintf("continue on %s with the data of %s, and lose later writes", s.Node, s.TimeText())
		if s.Unconfirmed {
			text += " (only if that new node has the disk of the former one)"
		}
		if !stored.Replaced.IsZero() {
			text += " (this undoes the last restore or import)"
		}
		if stored.ImageError != "" { // a user may have mended that since, and only the failover asks the node again
			text += " (first mend what its last sync has found: " + stored.ImageError + ")"
		}
		switch lacking := records.NamesOf(recordsExcept(a.volumes, s.Volumes)); {
		case err != nil:
			a.offer(volumestatus.Repair, fmt.Sprintf("make the copy of %s usable for a failover (%v)", s.TimeText(), err))
		case len(lacking) > 0:
			a.offer(volumestatus.Failover, text+" (this copy lacks "+words.List(lacking)+")", r.Name)
		default:
			a.offer(volumestatus.Failover, text, a.arguments([]string{r.Name}, "")...)
		}
	}
	if len(rest) > 0 {
		a.volumes = rest
	}
}

func recordsExcept(volumes []*localvolume.Record, names []string) []*localvolume.Record {
	return slices.DeleteFunc(slices.Clone(volumes), func(r *localvolume.Record) bool { return slices.Contains(names, r.Name) })
}

// offerSnapshot offers the stack's last snapshot, if that has some of the lost data. A restore stops the services itself.
// The text has a time and no age, because tasks store it.
func (a *advice) offerSnapshot() {
	stack := a.volumes[0].Stack
	last := stackdata.SnapshotOverview(a.view).Stacks[stack]
	lacking := records.NamesOf(recordsExcept(a.volumes, last.Volumes))
	if len(lacking) == len(a.volumes) {
		return
	}
	text := "return the whole stack to its snapshot of " + last.Time.UTC().Format("2006-01-02 15:04 UTC")
	if a.volumes[0].Unverified { // the swarm's state may be from a backup, which knows of no later snapshot
		text += " or a later one"
	}
	if len(lacking) > 0 {
		text += " (which lacks " + words.List(lacking) + ")"
	}
	text += ", and lose later writes"
	a.ways = append(a.ways, volumestatus.Way{Kind: volumestatus.Restore, Text: text, Command: "skep snapshot restore " + stack})
}

// offerOlderCopy offers the node with the latest recorded copies of all the data. An untracked volume of the same name
// is no copy: an engine creates an empty one for any container that names it.
func (a *advice) offerOlderCopy() {
	for _, c := range slices.Backward(a.volumes[0].Mountable()) {
		var arguments []string
		for _, r := range a.volumes {
			if there := r.CopyOn(c.Node.ID); there != nil && there.Origin != localvolume.Separate && !there.Requested {
				arguments = append(arguments, r.Name+" "+c.Node.String())
			}
		}
		if len(arguments) == len(a.volumes) && !tasks.NodeDown(a.view.Nodes.Get(c.Node.ID)) {
			text := "go back to the older copy on " + c.Node.String()
			if records.HasLostWrites(a.view, a.volumes[0], &c) {
				text += ", which " + volumestatus.LostWrites
			}
			a.offer(volumestatus.UseCopy, text+", and lose later writes"+a.mismatch(), arguments...)
			return
		}
	}
}

// offerImport leaves the choice of the node to the scheduler.
func (a *advice) offerImport() {
	a.offer(volumestatus.Import, "go back to a backup, and lose later writes"+a.mismatch(), a.arguments(records.NamesOf(a.volumes), " -i FILE")...)
}
