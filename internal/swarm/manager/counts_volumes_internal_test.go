package manager

import (
	"fmt"
	"maps"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// addWriter stores a record, and a service with one pending task that mounts the record's volume.
func addWriter(t *testing.T, s *store.Store, name string, r localvolume.Record, message string) {
	t.Helper()
	service := replicated(name, 1)
	service.Spec.Task = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
		Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: r.Name}},
	}}}
	create(t, s, service, &swarmv1.Task{
		Id: name, ServiceId: name, Slot: 1, Spec: service.Spec.Task, ServiceAnnotations: service.Spec.Annotations,
		DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: message},
	})
	if err := s.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, &r) }); err != nil {
		t.Fatal(err)
	}
}

func TestCountVolumes_namesTheVolumeAndNodeOfEachWait(t *testing.T) {
	s, waits := storetest.New(t), extension.VolumeWait("x", "", "x").Text
	n2, n3 := localvolume.Node{ID: "2", Hostname: "n2"}, localvolume.Node{ID: "3", Hostname: "n3"}
	placed := localvolume.Record{Name: "data", State: localvolume.Placed, Node: n2, Copies: []localvolume.Copy{
		{Node: n3, Origin: localvolume.Separate, Service: "second"},
	}}
	addWriter(t, s, "db", placed, waits)
	addWriter(t, s, "second", placed, waits)
	addWriter(t, s, "large", placed, extension.NoNodeWait("", "").Text)
	addWriter(t, s, "queue", localvolume.Record{Name: "jobs", State: localvolume.Ambiguous}, waits)
	addWriter(t, s, "wiki", localvolume.Record{
		Name: "pages", State: localvolume.Placed, Node: n2, Move: &localvolume.Move{To: n3, Phase: localvolume.Copying},
	}, extension.VolumeBusyMessage("x"))

	got := countVolumes(s.View(), localvolume.Settings{})
	want := map[VolumeWait]int{
		{"db", "data", "n2", localvolume.Placed}:     1,
		{"second", "data", "n3", localvolume.Placed}: 1,
		{"queue", "jobs", "", localvolume.Ambiguous}: 1,
	}
	if !maps.Equal(got.Waiting, want) {
		t.Errorf("got %v, want %v", got.Waiting, want)
	}
	if want := map[string]int{"checking": 0, "stopping": 0, "copying": 1, "installing": 0}; !maps.Equal(got.Moving, want) {
		t.Errorf("got %v, want %v", got.Moving, want)
	}
}

func TestCountVolumes_limitsTheWaits(t *testing.T) {
	s := storetest.New(t)
	for i := range maxVolumeWaits + 1 {
		r := localvolume.Record{Name: "data", State: localvolume.Ambiguous}
		addWriter(t, s, fmt.Sprint("db", i), r, extension.VolumeWait("x", "", "x").Text)
	}
	if got := len(countVolumes(s.View(), localvolume.Settings{}).Waiting); got != maxVolumeWaits {
		t.Errorf("got %d waits, want %d", got, maxVolumeWaits)
	}
}
