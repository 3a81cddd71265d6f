package storetest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Docker is the store of one of Docker's managers. Unlike skep's, it applies all entries, whatever
// state they are based on. An entry that creates what exists, or changes what does not, has no
// effect. It holds only services and the cluster.
type Docker struct{ objects map[string]store.Object }

// Apply applies a committed entry.
func (d *Docker) Apply(_ uint64, req *swarmv1.InternalRaftRequest) error {
	next := maps.Clone(d.objects)
	if next == nil {
		next = map[string]store.Object{}
	}
	for _, a := range req.GetAction() {
		var o store.Object = a.GetService()
		if c := a.GetCluster(); c != nil {
			o = c
		}
		if o.GetId() == "" {
			return errors.New("the entry changes neither a service nor the cluster")
		}
		create := a.GetAction() == swarmv1.StoreActionKind_STORE_ACTION_CREATE
		if (next[o.GetId()] != nil) == create {
			return nil
		}
		if a.GetAction() == swarmv1.StoreActionKind_STORE_ACTION_REMOVE {
			delete(next, o.GetId())
		} else {
			next[o.GetId()] = o
		}
	}
	d.objects = next
	return nil
}

// Snapshot returns all objects. A store restored from them has no version or state of its own.
func (d *Docker) Snapshot() []byte {
	s := &swarmv1.StoreSnapshot{}
	for _, id := range slices.Sorted(maps.Keys(d.objects)) {
		switch o := d.objects[id].(type) {
		case *swarmv1.Service:
			s.Services = append(s.Services, o)
		case *swarmv1.Cluster:
			s.Clusters = append(s.Clusters, o)
		}
	}
	b, err := proto.Marshal(s)
	if err != nil {
		panic(err)
	}
	return b
}

// Restore replaces all objects by those of a snapshot, which may be skep's.
func (d *Docker) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	s := &swarmv1.StoreSnapshot{}
	if err = errors.Join(err, proto.Unmarshal(b, s)); err != nil {
		return err
	}
	d.objects = map[string]store.Object{}
	for _, o := range s.GetServices() {
		d.objects[o.GetId()] = o
	}
	for _, o := range s.GetClusters() {
		d.objects[o.GetId()] = o
	}
	return nil
}

// Change adds a label to a service, which it creates if needed, or removes the service.
type Change struct {
	ID, Label string
	Remove    bool
}

// Update makes the change in a transaction of skep's store.
func (c Change) Update(tx *store.Tx) error {
	old := tx.Services.Get(c.ID)
	switch {
	case old == nil:
		return tx.Create(c.next(old))
	case c.Remove:
		return tx.Delete(old)
	}
	return tx.Update(c.next(old))
}

// Entry returns the entry by which a leader of Docker's makes the change.
func (c Change) Entry(d *Docker, index uint64) *swarmv1.InternalRaftRequest {
	old, _ := d.objects[c.ID].(*swarmv1.Service)
	a := &swarmv1.StoreAction{Action: swarmv1.StoreActionKind_STORE_ACTION_UPDATE}
	next := old
	if old != nil && c.Remove {
		a.Action = swarmv1.StoreActionKind_STORE_ACTION_REMOVE
	} else {
		next = c.next(old)
		next.Meta = &swarmv1.Meta{Version: &swarmv1.Version{Index: index}}
	}
	if old == nil {
		a.Action = swarmv1.StoreActionKind_STORE_ACTION_CREATE
	}
	a.Target = &swarmv1.StoreAction_Service{Service: next}
	return &swarmv1.InternalRaftRequest{Action: []*swarmv1.StoreAction{a}}
}

func (c Change) next(old *swarmv1.Service) *swarmv1.Service {
	next := &swarmv1.Service{Id: c.ID, Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: c.ID}}}
	if old != nil {
		next = proto.CloneOf(old)
	}
	labels := maps.Clone(next.Spec.Annotations.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[c.Label] = ""
	next.Spec.Annotations.Labels = labels
	return next
}

// Cluster returns a cluster object, with or without an open takeover.
func Cluster(open bool) *swarmv1.Cluster {
	c := &swarmv1.Cluster{Id: "cluster", Spec: &swarmv1.ClusterSpec{Annotations: &swarmv1.Annotations{Name: "default"}}}
	if open {
		c.Spec.Annotations.Labels = map[string]string{skeplabel.Takeover: skeplabel.TakeoverOpen}
	}
	return c
}

// SetTakeover opens or closes a takeover.
func SetTakeover(tx *store.Tx, open bool) error {
	next := Cluster(open)
	next.Meta = tx.Clusters.Get(next.GetId()).GetMeta()
	return tx.Update(next)
}

// Services describes the services of a snapshot, skep's or Docker's, and returns the labels of each.
func Services(snapshot []byte) (description string, labels map[string]map[string]string, err error) {
	s := &swarmv1.StoreSnapshot{}
	if err := proto.Unmarshal(snapshot, s); err != nil {
		return "", nil, err
	}
	slices.SortFunc(s.Services, func(a, b *swarmv1.Service) int { return cmp.Compare(a.GetId(), b.GetId()) })
	labels = map[string]map[string]string{}
	var all strings.Builder
	for _, o := range s.Services {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(o)
		if err != nil {
			return "", nil, err
		}
		labels[o.GetId()] = o.GetSpec().GetAnnotations().GetLabels()
		fmt.Fprintf(&all, "%s %v %x\n", o.GetId(), slices.Sorted(maps.Keys(labels[o.GetId()])), b)
	}
	return all.String(), labels, nil
}

// SnapshotOf returns a snapshot of skep's store.
func SnapshotOf(v *store.View) []byte {
	var b bytes.Buffer
	_, _ = v.WriteTo(&b) // a buffer takes everything
	return b.Bytes()
}
