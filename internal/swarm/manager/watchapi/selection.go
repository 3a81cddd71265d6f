package watchapi

import (
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const allActions = swarmv1.WatchActionKind_WATCH_ACTION_CREATE | swarmv1.WatchActionKind_WATCH_ACTION_UPDATE | swarmv1.WatchActionKind_WATCH_ACTION_REMOVE

var kindNames = map[string]store.Kind{
	"node": store.KindNode, "service": store.KindService, "network": store.KindNetwork, "task": store.KindTask,
	"cluster": store.KindCluster, "secret": store.KindSecret, "resource": store.KindResource,
	"extension": store.KindExtension, "config": store.KindConfig, "volume": store.KindVolume,
}

// entry is a validated swarmv1.WatchRequest_WatchEntry.
type entry struct {
	kind store.Kind
	// Kind of custom resources; empty for all.
	resource string
	actions  swarmv1.WatchActionKind
	filters  []func(store.Object) bool
}

// selection returns a filter that matches events selected by any of the entries, and the kinds of
// objects that they select. Without entries, all events match.
func selection(list []*swarmv1.WatchRequest_WatchEntry) (selected func(store.Event) bool, kinds []store.Kind, err error) {
	if len(list) == 0 {
		return func(store.Event) bool { return true }, nil, nil
	}
	entries := make([]entry, 0, len(list))
	for _, e := range list {
		entry, err := entryOf(e)
		if err != nil {
			return nil, nil, err
		}
		entries = append(entries, entry)
		kinds = append(kinds, entry.kind)
	}
	return func(e store.Event) bool {
		return slices.ContainsFunc(entries, func(entry entry) bool { return entry.selects(e) })
	}, kinds, nil
}

func entryOf(e *swarmv1.WatchRequest_WatchEntry) (entry, error) {
	kind, known := kindNames[e.GetKind()]
	out := entry{kind: kind, actions: e.GetAction()}
	if e.GetKind() == "" {
		return out, invalid("an entry of a watch needs the kind of object: node, service, task, or the like")
	}
	if !known {
		out.kind, out.resource = store.KindResource, e.GetKind()
	}
	if out.actions == 0 || out.actions&^allActions != 0 {
		return out, invalid("an entry of a watch needs actions: 1 for create, 2 for update, 4 for remove, or their sum; not %d", out.actions)
	}
	for _, by := range e.GetFilters() {
		f := filter(out.kind, by)
		if f == nil {
			return out, invalid("objects of kind %s cannot be selected by %T", e.GetKind(), by.GetBy())
		}
		out.filters = append(out.filters, f)
	}
	return out, nil
}

func (e entry) selects(event store.Event) bool {
	if kind, _ := store.KindOf(event.Object); kind != e.kind || e.actions&actionOf(event.Action) == 0 {
		return false
	}
	if r, ok := event.Object.(*swarmv1.Resource); ok && e.resource != "" && r.GetKind() != e.resource {
		return false
	}
	return !slices.ContainsFunc(e.filters, func(is func(store.Object) bool) bool { return !is(event.Object) })
}

func actionOf(a store.Action) swarmv1.WatchActionKind {
	switch a {
	case store.Create:
		return swarmv1.WatchActionKind_WATCH_ACTION_CREATE
	case store.Update:
		return swarmv1.WatchActionKind_WATCH_ACTION_UPDATE
	default:
		return swarmv1.WatchActionKind_WATCH_ACTION_REMOVE
	}
}

// filter returns nil if objects of that kind don't have the property.
func filter(kind store.Kind, s *swarmv1.SelectBy) func(store.Object) bool {
	switch by := s.GetBy().(type) {
	case *swarmv1.SelectBy_Id:
		return func(o store.Object) bool { return o.GetId() == by.Id }
	case *swarmv1.SelectBy_IdPrefix:
		return func(o store.Object) bool { return strings.HasPrefix(o.GetId(), by.IdPrefix) }
	case *swarmv1.SelectBy_Name:
		return func(o store.Object) bool { return nameOf(o) == by.Name }
	case *swarmv1.SelectBy_NamePrefix:
		return func(o store.Object) bool { return strings.HasPrefix(nameOf(o), by.NamePrefix) }
	case *swarmv1.SelectBy_Custom:
		return custom(by.Custom, func(value string) bool { return value == by.Custom.GetValue() })
	case *swarmv1.SelectBy_CustomPrefix:
		return custom(by.CustomPrefix, func(value string) bool { return strings.HasPrefix(value, by.CustomPrefix.GetValue()) })
	}
	switch kind {
	case store.KindNode:
		return nodeFilter(s)
	case store.KindTask:
		return taskFilter(s)
	case store.KindService:
		return references(s, func(o store.Object) (*swarmv1.TaskSpec, []*swarmv1.NetworkAttachmentConfig) {
			spec := o.(*swarmv1.Service).GetSpec()
			return spec.GetTask(), spec.GetNetworks()
		})
	case store.KindResource:
		if by, ok := s.GetBy().(*swarmv1.SelectBy_Kind); ok {
			return func(o store.Object) bool { return o.(*swarmv1.Resource).GetKind() == by.Kind }
		}
	}
	return nil
}

func nodeFilter(s *swarmv1.SelectBy) func(store.Object) bool {
	switch by := s.GetBy().(type) {
	case *swarmv1.SelectBy_Role:
		return func(o store.Object) bool { return o.(*swarmv1.Node).GetRole() == by.Role }
	case *swarmv1.SelectBy_Membership:
		return func(o store.Object) bool { return o.(*swarmv1.Node).GetSpec().GetMembership() == by.Membership }
	}
	return nil
}

func taskFilter(s *swarmv1.SelectBy) func(store.Object) bool {
	switch by := s.GetBy().(type) {
	case *swarmv1.SelectBy_ServiceId:
		return func(o store.Object) bool { return o.(*swarmv1.Task).GetServiceId() == by.ServiceId }
	case *swarmv1.SelectBy_NodeId:
		return func(o store.Object) bool { return o.(*swarmv1.Task).GetNodeId() == by.NodeId }
	case *swarmv1.SelectBy_Slot:
		return func(o store.Object) bool {
			t := o.(*swarmv1.Task)
			return t.GetServiceId() == by.Slot.GetServiceId() && t.GetSlot() == by.Slot.GetSlot()
		}
	case *swarmv1.SelectBy_DesiredState:
		return func(o store.Object) bool { return o.(*swarmv1.Task).GetDesiredState() == by.DesiredState }
	}
	return references(s, func(o store.Object) (*swarmv1.TaskSpec, []*swarmv1.NetworkAttachmentConfig) {
		return o.(*swarmv1.Task).GetSpec(), nil
	})
}

// references matches objects by the networks, secrets or configs that they use.
func references(s *swarmv1.SelectBy, specOf func(store.Object) (*swarmv1.TaskSpec, []*swarmv1.NetworkAttachmentConfig)) func(store.Object) bool {
	switch by := s.GetBy().(type) {
	case *swarmv1.SelectBy_ReferencedNetworkId:
		is := func(n *swarmv1.NetworkAttachmentConfig) bool { return n.GetTarget() == by.ReferencedNetworkId }
		return func(o store.Object) bool {
			spec, more := specOf(o)
			return slices.ContainsFunc(spec.GetNetworks(), is) || slices.ContainsFunc(more, is)
		}
	case *swarmv1.SelectBy_ReferencedSecretId:
		return func(o store.Object) bool {
			spec, _ := specOf(o)
			return slices.ContainsFunc(spec.GetContainer().GetSecrets(), func(r *swarmv1.SecretReference) bool { return r.GetSecretId() == by.ReferencedSecretId })
		}
	case *swarmv1.SelectBy_ReferencedConfigId:
		return func(o store.Object) bool {
			spec, _ := specOf(o)
			return slices.ContainsFunc(spec.GetContainer().GetConfigs(), func(r *swarmv1.ConfigReference) bool { return r.GetConfigId() == by.ReferencedConfigId })
		}
	}
	return nil
}

func custom(by *swarmv1.SelectByCustom, is func(value string) bool) func(store.Object) bool {
	return func(o store.Object) bool {
		if r, ok := o.(*swarmv1.Resource); ok && by.GetKind() != "" && r.GetKind() != by.GetKind() {
			return false
		}
		return slices.ContainsFunc(store.Annotations(o).GetIndices(), func(e *swarmv1.IndexEntry) bool {
			return e.GetKey() == by.GetIndex() && is(e.GetVal())
		})
	}
}

// nameOf returns an object's name. For nodes it is the hostname, as in `docker node ls`.
func nameOf(o store.Object) string {
	if n, ok := o.(*swarmv1.Node); ok {
		return n.GetDescription().GetHostname()
	}
	return store.Annotations(o).GetName()
}

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}
