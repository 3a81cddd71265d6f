package convert

import (
	"maps"
	"strings"
	"time"

	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Conversions of the fields that all objects have in common.

func metaOf(m *swarmv1.Meta) api.Meta {
	return api.Meta{
		Version:   api.Version{Index: m.GetVersion().GetIndex()},
		CreatedAt: Time(m.GetCreatedAt()), UpdatedAt: Time(m.GetUpdatedAt()),
	}
}

// Time returns the zero time for a timestamp that JSON cannot encode. Otherwise one
// invalid timestamp in a node's status report would make the list of all tasks fail.
func Time(t *timestamppb.Timestamp) time.Time {
	if !t.IsValid() {
		return time.Time{}
	}
	return t.AsTime()
}

func annotationsOf(a *swarmv1.Annotations) api.Annotations {
	return api.Annotations{Name: a.GetName(), Labels: labelsOf(a.GetLabels())}
}

// labelsOf never returns nil, because clients write to the map that they receive.
func labelsOf(labels map[string]string) map[string]string {
	if labels == nil {
		return map[string]string{}
	}
	return labels
}

// annotate returns annotations with the name and labels of a. Fields that the API does
// not have are copied from was.
func annotate(was *swarmv1.Annotations, a api.Annotations) *swarmv1.Annotations {
	return &swarmv1.Annotations{Name: a.Name, Labels: maps.Clone(a.Labels), Indices: was.GetIndices()}
}

func driverOf(d *swarmv1.Driver) *api.Driver {
	if d == nil {
		return nil
	}
	return &api.Driver{Name: d.GetName(), Options: d.GetOptions()}
}

func storedDriver(d *api.Driver) *swarmv1.Driver {
	if d == nil {
		return nil
	}
	return &swarmv1.Driver{Name: d.Name, Options: d.Options}
}

// EnumName returns the API's name of an enum value: in lower case.
func EnumName(value interface{ String() string }) string { return strings.ToLower(value.String()) }

// dashedEnumName is like EnumName, for the enums whose API names have dashes.
func dashedEnumName(value interface{ String() string }) string {
	return strings.ReplaceAll(EnumName(value), "_", "-")
}

// ParseEnum returns the enum value with the given API name.
func ParseEnum[E ~int32](values map[string]int32, word string) (E, bool) {
	v, ok := values[strings.ReplaceAll(strings.ToUpper(word), "-", "_")]
	return E(v), ok
}
