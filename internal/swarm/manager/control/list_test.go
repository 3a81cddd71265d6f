package control_test

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/testing/longtest"
)

// Lists are compared with a model that checks every filter on every object. Names use few letters,
// so that many objects match.

var (
	someID     = rapid.StringMatching(`[ab]{1,3}`)
	someName   = rapid.StringMatching(`[abA]{1,2}`)
	someLabels = rapid.MapOf(rapid.SampledFrom([]string{"x", "y"}), rapid.SampledFrom([]string{"", "1", "2"}))
	someIDs    = rapid.SliceOfN(someID, 1, 3)
	someNames  = rapid.SliceOfN(someName, 1, 3)
)

// mostlyEmpty generates mostly empty filters; otherwise hardly any object would match all of them.
func mostlyEmpty[T any](g *rapid.Generator[T]) *rapid.Generator[T] {
	return rapid.Custom(func(t *rapid.T) (wanted T) {
		if rapid.IntRange(0, 4).Draw(t, "is there if 0") == 0 {
			wanted = g.Draw(t, "wanted")
		}
		return wanted
	})
}

// wantsAny reports whether have matches one of wanted, or wanted is empty.
func wantsAny[T any](wanted []T, like func(T) bool) bool {
	return len(wanted) == 0 || slices.ContainsFunc(wanted, like)
}

func begins(have string) func(string) bool {
	return func(prefix string) bool { return strings.HasPrefix(have, prefix) }
}

func is[T comparable](have T) func(T) bool { return func(wanted T) bool { return wanted == have } }

func wantsLabels(wanted, have map[string]string) bool {
	for k, v := range wanted {
		got, ok := have[k]
		if !ok || v != "" && got != v {
			return false
		}
	}
	return true
}

// sameIDs fails the test unless got has the objects that the model selects from all, sorted by ID.
func sameIDs[T store.Object](t *rapid.T, got, all []T, wanted func(T) bool) {
	t.Helper()
	ids := func(objects []T) []string {
		var ids []string
		for _, o := range objects {
			ids = append(ids, o.GetId())
		}
		return ids
	}
	want := ids(slices.DeleteFunc(slices.Clone(all), func(o T) bool { return !wanted(o) }))
	slices.Sort(want)
	if !slices.Equal(ids(got), want) {
		t.Fatalf("got %q, want %q", ids(got), want)
	}
}

// fill stores objects with unique IDs, and unique names if they have any.
func fill[T store.Object](t *rapid.T, s *store.Store, one func(id string) (o T, name string)) []T {
	t.Helper()
	var all []T
	names := make(map[string]bool)
	for _, id := range rapid.SliceOfNDistinct(someID, 4, 10, rapid.ID).Draw(t, "ids") {
		o, name := one(id)
		if name != "" && names[strings.ToLower(name)] {
			continue
		}
		names[strings.ToLower(name)] = true
		all = append(all, o)
	}
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range all {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestListVolumes_matchesTheModel(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		s := newSwarm(t)
		all := fill(rt, s.store, func(id string) (*swarmv1.Volume, string) {
			name := someName.Draw(rt, "name")
			return &swarmv1.Volume{Id: id, Spec: &swarmv1.VolumeSpec{
				Annotations: labelled(name, someLabels.Draw(rt, "labels")),
				Group:       someID.Draw(rt, "group"),
				Driver:      &swarmv1.Driver{Name: someID.Draw(rt, "driver")},
			}}, name
		})
		for range 5 {
			f := &swarmv1.ListVolumesRequest_Filters{
				Names: mostlyEmpty(someNames).Draw(rt, "names"), NamePrefixes: mostlyEmpty(someNames).Draw(rt, "name prefixes"),
				IdPrefixes: mostlyEmpty(someIDs).Draw(rt, "id prefixes"), Labels: mostlyEmpty(someLabels).Draw(rt, "wanted labels"),
				Groups: mostlyEmpty(someIDs).Draw(rt, "groups"), Drivers: mostlyEmpty(someIDs).Draw(rt, "drivers"),
			}
			got, err := s.ListVolumes(rt.Context(), &swarmv1.ListVolumesRequest{Filters: f})
			if err != nil {
				rt.Fatal(err)
			}
			sameIDs(rt, got.GetVolumes(), all, func(v *swarmv1.Volume) bool {
				a := v.GetSpec().GetAnnotations()
				return wantsAny(f.Names, is(a.GetName())) && wantsAny(f.NamePrefixes, begins(a.GetName())) &&
					wantsAny(f.IdPrefixes, begins(v.GetId())) && wantsLabels(f.Labels, a.GetLabels()) &&
					wantsAny(f.Groups, is(v.GetSpec().GetGroup())) && wantsAny(f.Drivers, is(v.GetSpec().GetDriver().GetName()))
			})
		}
	})
}

func TestListNodes_matchesTheModel(t *testing.T) {
	role := rapid.SampledFrom([]swarmv1.NodeRole{worker, manager})
	membership := rapid.SampledFrom([]swarmv1.NodeSpec_Membership{swarmv1.NodeSpec_PENDING, swarmv1.NodeSpec_ACCEPTED})
	longtest.Check(t, func(rt *rapid.T) {
		s := newSwarm(t)
		all := fill(rt, s.store, func(id string) (*swarmv1.Node, string) {
			return &swarmv1.Node{
				Id:   id,
				Role: role.Draw(rt, "role"),
				Spec: &swarmv1.NodeSpec{
					Annotations: labelled("", someLabels.Draw(rt, "labels")),
					Membership:  membership.Draw(rt, "membership"),
				},
				Description: &swarmv1.NodeDescription{
					Hostname: someName.Draw(rt, "hostname"),
					Engine:   &swarmv1.EngineDescription{Labels: someLabels.Draw(rt, "engine labels")},
				},
			}, ""
		})
		for range 5 {
			f := &swarmv1.ListNodesRequest_Filters{
				Names: mostlyEmpty(someNames).Draw(rt, "names"), NamePrefixes: mostlyEmpty(someNames).Draw(rt, "name prefixes"),
				IdPrefixes: mostlyEmpty(someIDs).Draw(rt, "id prefixes"), Labels: mostlyEmpty(someLabels).Draw(rt, "wanted labels"),
				NodeLabels:  mostlyEmpty(someLabels).Draw(rt, "wanted node labels"),
				Roles:       mostlyEmpty(rapid.SliceOfN(role, 1, 2)).Draw(rt, "roles"),
				Memberships: mostlyEmpty(rapid.SliceOfN(membership, 1, 2)).Draw(rt, "memberships"),
			}
			got, err := s.ListNodes(rt.Context(), &swarmv1.ListNodesRequest{Filters: f})
			if err != nil {
				rt.Fatal(err)
			}
			sameIDs(rt, got.GetNodes(), all, func(n *swarmv1.Node) bool {
				hostname := n.GetDescription().GetHostname()
				return wantsAny(f.Names, is(hostname)) && wantsAny(f.NamePrefixes, begins(hostname)) &&
					wantsAny(f.IdPrefixes, begins(n.GetId())) && wantsLabels(f.Labels, n.GetDescription().GetEngine().GetLabels()) &&
					wantsLabels(f.NodeLabels, n.GetSpec().GetAnnotations().GetLabels()) &&
					wantsAny(f.Roles, is(n.GetRole())) && wantsAny(f.Memberships, is(n.GetSpec().GetMembership()))
			})
		}
	})
}

func TestListResources_matchesTheModel(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		s := newSwarm(t)
		all := fill(rt, s.store, func(id string) (*swarmv1.Resource, string) {
			name := someName.Draw(rt, "name")
			return &swarmv1.Resource{Id: id, Annotations: labelled(name, someLabels.Draw(rt, "labels")), Kind: someID.Draw(rt, "kind")}, name
		})
		for range 5 {
			f := &swarmv1.ListResourcesRequest_Filters{
				Names: mostlyEmpty(someNames).Draw(rt, "names"), NamePrefixes: mostlyEmpty(someNames).Draw(rt, "name prefixes"),
				IdPrefixes: mostlyEmpty(someIDs).Draw(rt, "id prefixes"), Labels: mostlyEmpty(someLabels).Draw(rt, "wanted labels"),
				Kind: mostlyEmpty(someID).Draw(rt, "wanted kind"),
			}
			got, err := s.ListResources(rt.Context(), &swarmv1.ListResourcesRequest{Filters: f})
			if err != nil {
				rt.Fatal(err)
			}
			sameIDs(rt, got.GetResources(), all, func(r *swarmv1.Resource) bool {
				a := r.GetAnnotations()
				return wantsAny(f.Names, is(a.GetName())) && wantsAny(f.NamePrefixes, begins(a.GetName())) &&
					wantsAny(f.IdPrefixes, begins(r.GetId())) && wantsLabels(f.Labels, a.GetLabels()) &&
					(f.Kind == "" || f.Kind == r.GetKind())
			})
		}
	})
}
