package volumes

import (
	"bytes"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// payloadType is the type of a record's payload.
const payloadType = "skep/json"

// Get returns the record of a volume, or nil. The caller may modify it.
func Get(v *store.View, name string) *localvolume.Record {
	return localvolume.Decode(resourceOf(v, name))
}

func resourceOf(v *store.View, name string) *swarmv1.Resource {
	return v.Resources.ByName(localvolume.ResourceName(name))
}

// WrittenAt returns when the record of a volume was last changed.
func WrittenAt(v *store.View, name string) time.Time {
	return resourceOf(v, name).GetMeta().GetUpdatedAt().AsTime()
}

// All yields all records. The caller may modify them.
func All(v *store.View) iter.Seq[*localvolume.Record] {
	return func(yield func(*localvolume.Record) bool) {
		for r := range v.Resources.ByKind(localvolume.Kind) {
			if !yield(localvolume.Decode(r)) {
				return
			}
		}
	}
}

// Unchanged reports whether the record of a volume is the same in two views, or missing from both.
func Unchanged(a, b *store.View, name string) bool { return resourceOf(a, name) == resourceOf(b, name) }

// Put creates or replaces a record. It writes nothing if the stored one is equal.
func Put(tx *store.Tx, r *localvolume.Record) error {
	payload := &anypb.Any{TypeUrl: payloadType, Value: r.Encode()}
	if old := resourceOf(tx.View, r.Name); old != nil {
		if bytes.Equal(old.GetPayload().GetValue(), payload.GetValue()) {
			return nil
		}
		resource := store.Copy(old)
		resource.Payload = payload
		return tx.Update(resource)
	}
	if tx.Extensions.ByName(localvolume.Kind) == nil {
		extension := &swarmv1.Extension{Id: randomid.New(), Annotations: &swarmv1.Annotations{Name: localvolume.Kind}}
		if err := tx.Create(extension); err != nil {
			return err
		}
	}
	name := &swarmv1.Annotations{Name: localvolume.ResourceName(r.Name)}
	return tx.Create(&swarmv1.Resource{Id: randomid.New(), Annotations: name, Kind: localvolume.Kind, Payload: payload})
}

// Delete removes the record of a volume, if there is one.
func Delete(tx *store.Tx, name string) error {
	if old := resourceOf(tx.View, name); old != nil {
		return tx.Delete(old)
	}
	return nil
}

// Displaced reports whether a task must stop because a volume that it mounts is being moved, or needs a user's choice
// after a rollback or scaling. Replicas that only read a volume that is being moved are stopped on any node, because a
// drain has sent them ahead without the data.
func Displaced(v *store.View, t *swarmv1.Task) bool {
	if !tasks.Occupies(t) || !localvolume.MayHaveMounts(t.GetSpec()) {
		return false
	}
	s := v.Services.Get(t.GetServiceId())
	return slices.ContainsFunc(localvolume.MountsOf(s, t), func(m localvolume.Mount) bool {
		r := Get(v, m.Name)
		if m.SoleWriter() && NeedsChoice(s, r) && r.Rival().Node.ID == t.GetNodeId() && tasks.UpToDate(s, t) {
			return true
		}
		if m.SoleWriter() && SkippedChoice(s, t, r) {
			return true
		}
		follows := r != nil && !m.Writes && !tasks.IsGlobal(s)
		return r.Displaces(t.GetNodeId()) || (follows && r.Displaces(r.Node.ID))
	})
}

// NeedsChoice reports whether a service was rolled back to one replica after that had left its data as one of several.
// A rollback promises the former data, but the other copy may have been in use for months. r may be nil.
func NeedsChoice(s *swarmv1.Service, r *localvolume.Record) bool {
	return r != nil && r.Rival() != nil && r.Owner == nameOf(s) && tasks.RolledBack(s)
}

// SkippedChoice reports whether t, which is now the sole writer of an ambiguous volume, got its node as one of several
// replicas. Those do not wait for a choice, so the node says nothing about the current copy. r may be nil.
func SkippedChoice(s *swarmv1.Service, t *swarmv1.Task, r *localvolume.Record) bool {
	if r == nil || r.State != localvolume.Ambiguous || len(r.Copies) == 0 { // an unreadable record stops no task
		return false
	}
	mayLeave := skeplabel.VolumePolicyOf(s.GetSpec().GetAnnotations()) == skeplabel.VolumeLeave
	return !mayLeave && !extension.NotesOf(t).SoleWriter && r.SeparateCopy(nameOf(s)) == nil
}

// MayAffect reports whether a change in the store can affect records, or the sites of tasks.
func MayAffect(e store.Event) bool {
	switch o := e.Object.(type) {
	case *swarmv1.Task:
		return localvolume.MayHaveMounts(o.GetSpec())
	case *swarmv1.Resource:
		return o.GetKind() == localvolume.Kind
	case *swarmv1.Service, *swarmv1.Node:
		return true
	}
	return false
}
