package tasksite

import (
	"maps"
	"path"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Limits of the anonymous volumes that nodes can make the managers store.
const (
	maxPerTask    = 32
	maxPerService = 1000
	maxTarget     = 255 // bytes
)

// AdoptAll calls Adopt for the last tasks of a service that begins to keep its anonymous volumes. The caller stores s.
func AdoptAll(tx *store.Tx, s *swarmv1.Service) error {
	for _, t := range slices.Collect(tx.Tasks.ByService(s.GetId())) {
		if len(t.GetStatus().GetContainer().GetAnonymousVolumes()) == 0 || isSuperseded(tx.View, t) {
			continue
		}
		t = store.Copy(t)
		if err := Adopt(tx, s, t); err != nil {
			return err
		}
		if err := tx.Update(t); err != nil {
			return err
		}
	}
	return nil
}

// Adopt gives the anonymous volumes in the status of t to its replica, with their home on its node. s and t must be
// copies, which the caller stores.
//
// An empty name stands for a volume that the node has not created; see TaskNotes.AwayFromHome. The replica gets that
// volume without a home, and t is Displaced.
func Adopt(tx *store.Tx, s *swarmv1.Service, t *swarmv1.Task) error {
	reported, replica := t.GetStatus().GetContainer().GetAnonymousVolumes(), swarmv1.TaskPlace(t)
	for _, target := range slices.Sorted(maps.Keys(reported)) {
		notes, name := extension.NotesOf(t), reported[target]
		noted, isNoted := notes.Anonymous.Of(target)
		_, isTaken := localvolume.AnonymousOf(s, replica).Of(target)
		if name == "" && notes.AwayFromHome {
			name = localvolume.AnonymousName(t, target)
			if !isTaken && tasks.Active(t) && mayAdopt(tx.View, s, t, target, name) {
				SetAnonymous(s, replica, target, name)
			}
			continue
		}
		if isNoted && (isTaken || noted != name) {
			continue
		}
		if !isNoted && !mayAdopt(tx.View, s, t, target, name) {
			if t.GetStatus().GetErr() == "" {
				t.Status = swarmv1.Shallow(t.GetStatus())
				t.Status.Err = extension.NotKeptNotice
			}
			continue
		}
		notes.Anonymous = notes.Anonymous.With(target, name)
		if r := records.Get(tx.View, name); r != nil {
			notes.Homes = notes.Homes.With(name, r.Token) // it is displaced if another node has reported first
		} else if !tasks.IsGlobal(s) {
			r = &localvolume.Record{Name: name}
			r.Place(localvolume.NodeOf(tx.Nodes.Get(t.GetNodeId())), true)
			r.SetOwner(s, target)
			if err := records.Put(tx, r); err != nil {
				return err
			}
		}
		extension.SetNotes(t, notes)
		// The data of a task that has run ranks before the empty volume of its prepared successor.
		if !isTaken || (records.HasStarted(t) && localvolume.IsEngineName(name) && !isSuperseded(tx.View, t)) {
			SetAnonymous(s, replica, target, name)
		}
	}
	return nil
}

// SetAnonymous gives a replica an anonymous volume at a target, in place of any other. s must be a copy.
func SetAnonymous(s *swarmv1.Service, replica, target, name string) {
	isReplaced := func(v *swarmv1.AnonymousVolume) bool { return v.Replica == replica && v.Target == target }
	s.AnonymousVolumes = slices.DeleteFunc(slices.Clone(s.GetAnonymousVolumes()), isReplaced)
	s.AnonymousVolumes = append(s.AnonymousVolumes, &swarmv1.AnonymousVolume{Replica: replica, Target: target, Name: name})
}

// lacksAnonymous reports whether the node of a task has declined to create a volume that the task's replica has now.
func lacksAnonymous(v *store.View, t *swarmv1.Task) bool {
	for target, name := range t.GetStatus().GetContainer().GetAnonymousVolumes() {
		_, found := localvolume.AnonymousOf(v.Services.Get(t.GetServiceId()), swarmv1.TaskPlace(t)).Of(target)
		if found && name == "" {
			return true
		}
	}
	return false
}

// mayAdopt reports whether a node's report is within the limits, and cannot be about the volume of another replica.
func mayAdopt(v *store.View, s *swarmv1.Service, t *swarmv1.Task, target, name string) bool {
	noted := maps.Collect(extension.NotesOf(t).Anonymous.All)
	maps.Insert(noted, localvolume.AnonymousOf(s, swarmv1.TaskPlace(t)).All)
	delete(noted, target)
	hasRoom := len(noted) < maxPerTask && len(s.GetAnonymousVolumes()) < maxPerService
	isValid := len(target) <= maxTarget && target == path.Clean("/"+target)
	isOwn := name == localvolume.AnonymousName(t, target) || (localvolume.IsEngineName(name) && records.Get(v, name) == nil)
	return hasRoom && isValid && isOwn
}

// isSuperseded reports whether a later task of the same replica has started.
func isSuperseded(v *store.View, t *swarmv1.Task) bool {
	for other := range v.Tasks.ByService(t.GetServiceId()) {
		if swarmv1.TaskPlace(other) == swarmv1.TaskPlace(t) && records.ByAge(t, other) < 0 && records.HasStarted(other) {
			return true
		}
	}
	return false
}

// hasOtherAnonymous reports whether a task has another volume at some target than its replica.
func hasOtherAnonymous(s *swarmv1.Service, t *swarmv1.Task) bool {
	for target, name := range extension.NotesOf(t).Anonymous.All {
		if want, found := localvolume.AnonymousOf(s, swarmv1.TaskPlace(t)).Of(target); found && want != name {
			return true
		}
	}
	return false
}
