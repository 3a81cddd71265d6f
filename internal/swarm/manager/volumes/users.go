package volumes

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// User is a service that mounts a volume.
type User struct {
	Service *swarmv1.Service
	Mount   localvolume.Mount
	// Tasks are its present and past tasks that mount the volume, the newest first.
	Tasks []*swarmv1.Task
}

// Name returns the name of the user's service.
func (u *User) Name() string { return nameOf(u.Service) }

func nameOf(s *swarmv1.Service) string { return s.GetSpec().GetAnnotations().GetName() }

// Users returns the users of all local volumes, by volume. Services come before jobs, and older ones first.
func Users(v *store.View) map[string][]*User {
	users := map[string][]*User{}
	for s := range v.Services.All() {
		if mayUseVolumes(s) {
			for name, u := range usesOf(v, s) {
				users[name] = append(users[name], u)
			}
		}
	}
	for _, list := range users {
		slices.SortFunc(list, func(a, b *User) int {
			return cmp.Or(compareBools(tasks.IsJob(a.Service), tasks.IsJob(b.Service)), byAge(a.Service, b.Service))
		})
	}
	return users
}

// mayUseVolumes reports whether tasks of s may mount a local volume. They may still have the previous spec.
func mayUseVolumes(s *swarmv1.Service) bool {
	current, previous := &swarmv1.Task{Spec: s.GetSpec().GetTask()}, &swarmv1.Task{Spec: s.GetPreviousSpec().GetTask()}
	return HasSite(current) || HasSite(previous) || len(s.GetAnonymousVolumes()) > 0
}

// usesOf returns the volumes of a service's spec and of its tasks that have not ended, by name.
func usesOf(v *store.View, s *swarmv1.Service) map[string]*User {
	uses := map[string]*User{}
	for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)) {
		uses[m.Name] = &User{Service: s, Mount: m}
	}
	all := slices.SortedFunc(v.Tasks.ByService(s.GetId()), func(a, b *swarmv1.Task) int { return byAge(b, a) })
	for _, t := range all {
		if t.GetDesiredState() == swarmv1.TaskState_REMOVE {
			continue
		}
		for _, m := range localvolume.MountsOf(s, t) {
			if uses[m.Name] == nil && (tasks.Wanted(t) || m.PerSlot) {
				uses[m.Name] = &User{Service: s, Mount: m}
			}
			if u := uses[m.Name]; u != nil {
				u.Tasks = append(u.Tasks, t)
				if tasks.Active(t) && m.NeedsHome && !u.Mount.NeedsHome {
					u.Mount = m // from the previous spec
				}
			}
		}
	}
	return uses
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

type object interface {
	GetId() string
	GetMeta() *swarmv1.Meta
}

// byAge compares objects by creation time, the oldest first.
func byAge(a, b object) int {
	created := func(o object) int64 { return o.GetMeta().GetCreatedAt().AsTime().UnixNano() }
	return cmp.Or(cmp.Compare(created(a), created(b)), cmp.Compare(a.GetId(), b.GetId()))
}

// HasStarted reports whether a task may have started and written to its volumes.
func HasStarted(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	if state < swarmv1.TaskState_STARTING || t.GetNodeId() == "" {
		return false
	}
	if extension.Predecessor(t) != "" || extension.NotesOf(t).Unstarted {
		return false
	}
	// A task that was stopped or rejected may never have got that far. It has a container if it has.
	ranOnItsOwn := state <= swarmv1.TaskState_COMPLETE || state == swarmv1.TaskState_FAILED
	return ranOnItsOwn || state == swarmv1.TaskState_ORPHANED || extension.Evicted(t.GetStatus()) ||
		t.GetStatus().GetContainer().GetContainerId() != ""
}

// Occupants returns the tasks on a node that mount a volume and have not ended. These include tasks of
// removed services.
func Occupants(v *store.View, nodeID, volume string) []*swarmv1.Task {
	var found []*swarmv1.Task
	for t := range v.Tasks.ByNode(nodeID) {
		if _, ok := MountOf(v, t, volume); ok && tasks.Occupies(t) {
			found = append(found, t)
		}
	}
	return found
}

// MountOf returns how a task mounts a volume, and false if it does not.
func MountOf(v *store.View, t *swarmv1.Task, volume string) (localvolume.Mount, bool) {
	if !localvolume.MayHaveMounts(t) {
		return localvolume.Mount{}, false
	}
	for _, m := range localvolume.MountsOf(v.Services.Get(t.GetServiceId()), t) {
		if m.Name == volume {
			return m, true
		}
	}
	return localvolume.Mount{}, false
}
