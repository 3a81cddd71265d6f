package doctor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// volumeFaults returns a finding for each volume that the next task of a service would wait for until a user acts, and
// for each service that runs with another copy than the current one.
func volumeFaults(v *store.View, settings localvolume.Settings) (faults []finding.Finding) {
	users := volumes.Users(v)
	for _, name := range slices.Sorted(maps.Keys(users)) {
		r := volumes.Get(v, name)
		if r == nil || r.NeverHadHome() || r.Move != nil {
			continue
		}
		bound := slices.DeleteFunc(users[name], func(u *volumes.User) bool {
			return !u.Mount.Bound || !settings.Waits(u.Service) || r.SeparateCopy(u.Name()) != nil
		})
		if !slices.ContainsFunc(bound, func(u *volumes.User) bool { return u.Mount.NeedsHome }) {
			continue
		}
		if problem, remedy := homeProblem(v, r); problem != "" {
			cause := fmt.Sprintf("The volume %s of service %s %s.", name, bound[0].Name(), problem)
			faults = append(faults, finding.Finding{Check: finding.Volume, Cause: cause, Remedy: remedy})
			continue
		}
		for _, apart := range volumes.Apart(v, settings, r, bound) {
			if apart.Volume > name { // each pair once
				faults = append(faults, finding.Finding{
					Check: finding.Volume,
					Cause: fmt.Sprintf("Service %s cannot start: its volume %s is on %s, and %s is on %s.",
						apart.Service, name, r.Node, apart.Volume, apart.Node),
					Remedy: "Bring its volumes to one node with skep volume move.",
				})
			}
		}
		for _, u := range bound {
			if n := nodeAwayFromHome(v, r, u); n != nil {
				faults = append(faults, finding.Finding{
					Check: finding.Volume,
					Cause: fmt.Sprintf("Service %s runs on %s, but the current data of its volume %s is on %s.",
						u.Name(), localvolume.NodeOf(n), name, r.Node),
					Remedy: fmt.Sprintf("Restart it there with docker service update --force %s, "+
						"or allow other copies with its label %s.", u.Name(), volumes.LeaveLabel),
				})
			}
		}
	}
	return faults
}

// standbyFindings returns a fault for each stale standby, and for each service that has the label but no data for one.
// Other problems of standbys are notes.
func standbyFindings(v *store.View, now time.Time) (faults, notes []finding.Finding) {
	all, users, protected := volumes.StandbyStatus(v, now), volumes.Users(v), map[*swarmv1.Service]bool{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		for _, u := range users[name] {
			protected[u.Service] = true
		}
		f := finding.Finding{
			Check: finding.Volume, Cause: printable("Volume " + name + ": " + all[name].Warning() + "."),
			Remedy: "Mend the cause; skep tries again by itself. See skep volume ls.",
		}
		if all[name].Stale {
			faults = append(faults, f)
		} else if all[name].Problem != "" {
			notes = append(notes, f)
		}
	}
	for s := range v.Services.All() {
		service := s.GetSpec().GetAnnotations()
		isUnprotected := skeplabel.StandbyOf(service) > 0 && !protected[s]
		if isUnprotected && slices.ContainsFunc(slices.Collect(v.Tasks.ByService(s.GetId())), isRunning) {
			faults = append(faults, finding.Finding{
				Check: finding.Volume, Cause: "Service " + service.GetName() + " has no standby: it writes to no data with a home.",
				Remedy: "Give it a named local volume, or remove its label " + skeplabel.Standby + ".",
			})
		}
	}
	return faults, notes
}

// homeProblem returns why a volume has no home that tasks can use, or "".
func homeProblem(v *store.View, r *localvolume.Record) (problem, remedy string) {
	giveUp := ", or " + volumes.LastResort(v, "start with an empty one: skep volume give-up "+r.Name, r.Name) + "."
	switch {
	case r.State == localvolume.Ambiguous:
		return "has data on several nodes", "See skep volume ls, and choose a copy: skep volume use " + r.Name + " NODE."
	case r.State == localvolume.Missing:
		restore := "Mount its disk, or find the current data and run skep volume use " + r.Name + " NODE"
		return "has vanished from " + r.Node.String(), restore + giveUp
	case r.State == localvolume.Placed && v.Nodes.Get(volumes.Successor(v, r.Node.ID)) == nil:
		return "is on " + r.Node.String() + ", which was removed from the swarm", "Let the machine join again" + giveUp
	}
	return "", ""
}

// nodeAwayFromHome returns a node other than the home that runs a task which belongs at the home, or nil.
func nodeAwayFromHome(v *store.View, r *localvolume.Record, u *volumes.User) *swarmv1.Node {
	for _, t := range u.Tasks {
		m, _ := volumes.MountOf(v, t, r.Name)
		isAway := r.State == localvolume.Placed && volumes.Successor(v, t.GetNodeId()) != volumes.Successor(v, r.Node.ID)
		if m.Bound && isAway && isRunning(t) {
			return v.Nodes.Get(t.GetNodeId())
		}
	}
	return nil
}

func isRunning(t *swarmv1.Task) bool {
	return tasks.Wanted(t) && t.GetStatus().GetState() == swarmv1.TaskState_RUNNING
}

// dataNotices returns a note for each different notice about data that the running tasks of a service have.
func dataNotices(v *store.View) (notes []finding.Finding) {
	services := map[string]string{} // by cause
	for t := range v.Tasks.Unordered() {
		if !isRunning(t) {
			continue
		}
		name := t.GetServiceAnnotations().GetName()
		for _, text := range extension.DataNotices(extension.NoticeOf(t.GetStatus())) {
			services[printable("A task of service "+name+" warns: "+text+".")] = name
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(services)) {
		remedy := "Change that with docker service update " + services[cause] + ", or in its Compose file."
		notes = append(notes, finding.Finding{Check: finding.Volume, Cause: cause, Remedy: remedy})
	}
	return notes[:min(len(notes), maxItems)]
}
