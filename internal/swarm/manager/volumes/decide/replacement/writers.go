package replacement

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Awaited returns the tasks that must end before an operation installs its data. A task on a node that is down does not
// count, because its node is no home afterwards. But see failoverStopsOn.
func Awaited(v *store.View, op *records.Operation) (all []*swarmv1.Task) {
	for _, r := range op.Records {
		for _, id := range nodesOf(v, r) {
			for _, t := range records.Occupants(v, id, r.Name) {
				isDisplaced := id == r.Move.To.ID || id == r.Node.ID
				if m, _ := records.MountOf(v, t, r.Name); isDisplaced || m.WritesAtHome() && !tasks.Wanted(t) {
					all = lists.AppendNew(all, t)
				}
			}
		}
	}
	staged, isStaged := op.Source.(records.FromStaging)
	if !isStaged || len(staged.Stacks) == 0 {
		return all
	}
	for t := range v.Tasks.All() {
		s := v.Services.Get(t.GetServiceId())
		isStopped := s == nil || skeplabel.IsHeld(s.GetSpec())
		mayRun := tasks.Wanted(t) || tasks.Occupies(t) && !tasks.NodeDown(v.Nodes.Get(t.GetNodeId()))
		if mayRun && isStopped && isRestored(staged.Handover, t) {
			all = lists.AppendNew(all, t)
		}
	}
	return all
}

// nodesOf returns the IDs of the nodes on which an operation needs a volume to itself. Those are its target and its home, or
// all nodes if it has none.
func nodesOf(v *store.View, r *localvolume.Record) (ids []string) {
	for n := range v.Nodes.All() {
		isHome := (r.Node.ID == "" || n.GetId() == r.Node.ID) && !r.Move.IsFailover()
		if (isHome || n.GetId() == r.Move.To.ID) && !tasks.NodeDown(n) {
			ids = append(ids, n.GetId())
		}
	}
	if r.Move.IsFailover() && r.Move.StopsHome() && failoverStopsOn(v, r) {
		ids = append(ids, r.Node.ID)
	}
	return ids
}

// failoverStopsOn reports whether a failover from a home that may be alive waits for the end of the tasks there.
//
// Under a lease, it waits until they have ended or the lease has expired, whichever comes first. That holds also while the home
// is down, because they may go on serving. Without a lease, the user vouches for a home that is down.
func failoverStopsOn(v *store.View, r *localvolume.Record) bool {
	l := records.LeaseOf(v, r.Name)
	if l != nil && l.State != localvolume.Offered {
		return failover.MayRun(l)
	}
	return !tasks.NodeDown(v.Nodes.Get(r.Node.ID))
}

// isRestored reports whether a task belongs to a service that a restore replaces.
func isRestored(h *localvolume.Handover, t *swarmv1.Task) bool {
	service := t.GetServiceAnnotations()
	isOfStack := slices.Contains(h.Stacks, service.GetLabels()[swarmv1.LabelStack])
	return isOfStack && skeplabel.OneOffOf(service) == ""
}

// checkOtherUsers returns an error if an import or a restore would take the data from under a service that nobody has
// stopped. If these are ordinary services, the error has one command that stops them all.
func checkOtherUsers(v *store.View, op *records.Operation, h *localvolume.Handover) error {
	var users []*swarmv1.Service
	for _, r := range op.Records {
		for t := range v.Tasks.All() {
			if isRestored(h, t) || !isInTheWay(v, t, r) {
				continue
			}
			s := v.Services.Get(t.GetServiceId())
			if s.GetSpec().GetReplicated() == nil {
				return records.Conflict("task %s on %s uses %s; stop it first", swarmv1.TaskName(t),
					localvolume.NodeOf(v.Nodes.Get(t.GetNodeId())), r.Name)
			}
			users = lists.AppendNew(users, s)
		}
	}
	if len(users) == 0 {
		return nil
	}
	if op.Kind == localvolume.RestoreMove {
		return records.Conflict("services that are not restored use the data; stop them first: %s", records.StopCommand(users...))
	}
	return records.Conflict("tasks use the data; stop them first: %s", records.StopCommand(users...))
}

// isInTheWay reports whether a task should go on running, and either mounts some of the data on its target, or writes to the
// current data. The job of a node that is down does not count, or else the data of a lost node could never be replaced.
func isInTheWay(v *store.View, t *swarmv1.Task, r *localvolume.Record) bool {
	s := v.Services.Get(t.GetServiceId())
	if s == nil || !tasks.Wanted(t) || !tasks.Occupies(t) || !localvolume.MayHaveMounts(t) {
		return false
	}
	if tasks.IsJob(s) && tasks.NodeDown(v.Nodes.Get(t.GetNodeId())) {
		return false
	}
	isAtHome := (r.Node.ID == "" || t.GetNodeId() == r.Node.ID) && r.SeparateCopy(records.NameOf(s)) == nil
	return slices.ContainsFunc(localvolume.MountsOf(s, t), func(m localvolume.Mount) bool {
		isPart := m.Name == r.Name || localvolume.IsInside(m.Name, r.Name)
		writes := m.WritesAtHome() || m.Writes && t.GetNodeId() == r.Node.ID && m.Name != r.Name
		return isPart && (t.GetNodeId() == r.Move.To.ID || isAtHome && writes)
	})
}

// hold stops the services of a restore's stacks, and adds them to h.Held. Their specs stay as they are but for
// skeplabel.HeldLabel, so they can go on if the restore is undone. A job that does not run is left alone, because it would
// then run again.
func hold(tx *store.Tx, h *localvolume.Handover) error {
	for _, stack := range h.Stacks {
		for _, s := range records.ServicesOf(tx.View, stack) {
			runs := slices.ContainsFunc(slices.Collect(tx.Tasks.ByService(s.GetId())), func(t *swarmv1.Task) bool { return !tasks.Ended(t) })
			if skeplabel.IsHeld(s.GetSpec()) || tasks.IsJob(s) && !runs {
				continue
			}
			h.Held = append(h.Held, s.GetId())
			if err := editLabels(tx, s, func(labels map[string]string) { labels[skeplabel.HeldLabel] = h.Command }); err != nil {
				return err
			}
		}
	}
	return nil
}

// undoHandover ends an import or a restore, and lets the services that it holds go on with the data that the homes have.
func undoHandover(tx *store.Tx, op *records.Operation, h *localvolume.Handover, why string, now time.Time) error {
	for _, id := range h.Held {
		s := tx.Services.Get(id)
		if s == nil {
			continue
		}
		if err := editLabels(tx, s, func(labels map[string]string) { delete(labels, skeplabel.HeldLabel) }); err != nil {
			return err
		}
	}
	return endHandover(tx, op, h, why, now)
}

// editLabels changes the labels of a service in a stack, without starting an update.
func editLabels(tx *store.Tx, s *swarmv1.Service, edit func(map[string]string)) error {
	s = store.Copy(s)
	s.Spec = swarmv1.Shallow(s.GetSpec())
	s.Spec.Annotations = proto.CloneOf(s.GetSpec().GetAnnotations())
	edit(s.Spec.Annotations.Labels)
	return tx.Update(s)
}
