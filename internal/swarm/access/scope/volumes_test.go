package scope_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
)

// sharedVolume is a leader with a volume that two stacks and a container mount.
type sharedVolume struct {
	skepv1.VolumesClient
	swarmv1.ControlClient
	scope.Local
}

func (sharedVolume) EngineVolumes(context.Context) []scope.Volume { return nil }

func (sharedVolume) List(
	context.Context, *skepv1.ListVolumesRequest, ...grpc.CallOption,
) (*skepv1.ListVolumesResponse, error) {
	const services = `"Services":["shop_db","shop_eu_db"]`
	const one = `{` + services + `,"Containers":["debug"]}`
	const volume = `{"Name":"shop_data","Writer":"debug","Apart":[{"Volume":"bank_data"}],` + services +
		`,"Current":` + one + `,"Copies":[` + one + `],"Unrecorded":[` + one + `]}`
	return &skepv1.ListVolumesResponse{Volumes: [][]byte{[]byte(volume)}}, nil
}

func (sharedVolume) ListServices(
	context.Context, *swarmv1.ListServicesRequest, ...grpc.CallOption,
) (*swarmv1.ListServicesResponse, error) {
	all := &swarmv1.ListServicesResponse{}
	for _, stack := range []string{"shop", "shop_eu"} {
		a := &swarmv1.Annotations{Name: stack + "_db", Labels: map[string]string{swarmv1.LabelStack: stack}}
		all.Services = append(all.Services, &swarmv1.Service{Spec: &swarmv1.ServiceSpec{Annotations: a}})
	}
	return all, nil
}

func TestVolumes_nameOnlyTheServicesAndContainersThatTheUserSees(t *testing.T) {
	for stacks, want := range map[string]map[string]int{
		"shop": {"shop_db": 4, "shop_eu_db": 0, "debug": 0, "bank_data": 0},
		"":     {"shop_db": 4, "shop_eu_db": 4, "debug": 4, "bank_data": 1},
	} {
		leader, user := sharedVolume{}, &access.User{Role: access.Viewer, Stacks: strings.Fields(stacks)}
		got, err := scope.Volumes(leader, scope.Control(leader, user, leader)).List(t.Context(), nil)
		if err != nil || len(got.GetVolumes()) != 1 {
			t.Fatalf("got %v, %v", got, err)
		}
		for name, n := range want {
			if volume := string(got.GetVolumes()[0]); strings.Count(volume, name) != n {
				t.Errorf("stacks %q: want %s %d times in %s", stacks, name, n, volume)
			}
		}
	}
}

// ownedVolumes is a leader with data of removed services.
type ownedVolumes struct{ sharedVolume }

func (ownedVolumes) List(
	context.Context, *skepv1.ListVolumesRequest, ...grpc.CallOption,
) (*skepv1.ListVolumesResponse, error) {
	return &skepv1.ListVolumesResponse{Volumes: [][]byte{
		[]byte(`{"Name":"/srv/a","Owner":"shop_old","Stack":"shop"}`),
		[]byte(`{"Name":"0a","Owner":"shop_old","Stack":"shop","Target":"/data"}`),
		[]byte(`{"Name":"shop_data","Owner":"shop_eu_old","Stack":"shop_eu"}`),
		[]byte(`{"Name":"/srv/b","Owner":"shop_eu_old","Stack":"shop_eu"}`),
		[]byte(`{"Name":"0b","Owner":"shop_eu_old","Stack":"shop_eu","Target":"/data"}`),
	}}, nil
}

func TestVolumes_showOwnersOnlyOfTheUsersStacks(t *testing.T) {
	leader, user := ownedVolumes{}, &access.User{Role: access.Viewer, Stacks: []string{"shop"}}
	got, err := scope.Volumes(leader, scope.Control(leader, user, leader)).List(t.Context(), nil)
	if err != nil || len(got.GetVolumes()) != 3 {
		t.Fatalf("got %v, %v", got, err)
	}
	if text := got.String(); strings.Count(text, "shop_old") != 2 || strings.Contains(text, "shop_eu") {
		t.Errorf("got %s", text)
	}
}
