package volumes

import (
	"errors"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestSiteOf_prefersTheFirstVolumeOnANodeThatTheTaskMayUse(t *testing.T) {
	for constraint, want := range map[string]string{"node.id!=c": "a", "node.id!=a": "b"} {
		labels := map[string]string{skeplabel.VolumePolicy: string(skeplabel.VolumeLeave)}
		container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{
			{Type: swarmv1.Mount_VOLUME, Source: "input", Target: "/input", Readonly: true},
			{Type: swarmv1.Mount_VOLUME, Source: "own", Target: "/own"},
		}}
		service := &swarmv1.Service{Id: "cache", Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "cache", Labels: labels},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
			Task: &swarmv1.TaskSpec{
				Runtime:   &swarmv1.TaskSpec_Container{Container: container},
				Placement: &swarmv1.Placement{Constraints: []string{constraint}},
			},
		}}
		s := storetest.New(t)
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			for volume, node := range map[string]string{"input": "a", "own": "b"} {
				status := &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}
				if err := tx.Create(&swarmv1.Node{Id: node, Spec: &swarmv1.NodeSpec{}, Status: status}); err != nil {
					return err
				}
				r := &localvolume.Record{Name: volume}
				r.Place(localvolume.Node{ID: node}, true)
				if err := Put(tx, r); err != nil {
					return err
				}
			}
			return tx.Create(service)
		})
		if err != nil {
			t.Fatal(err)
		}
		site := SiteOf(s.View(), localvolume.Settings{}, tasks.New(nil, service, 1, "", time.Now()))
		if site.Node != want {
			t.Errorf("with %s, the task prefers %q, want %q", constraint, site.Node, want)
		}
	}
}

func TestSiteOf_keepsThePreviousReplicaWithItsDataWhileAnUpdateIsPaused(t *testing.T) {
	version := func(image string, replicas uint64) *swarmv1.ServiceSpec {
		mounts := []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data"}}
		container := &swarmv1.ContainerSpec{Image: image, Mounts: mounts}
		return &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "db"},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}},
			Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		}
	}
	leaving := version("bad", 1)
	leaving.Annotations.Labels = map[string]string{skeplabel.VolumePolicy: string(skeplabel.VolumeLeave)}
	previous := &swarmv1.Service{Id: "db", Spec: version("good", 1)}
	for _, next := range []*swarmv1.ServiceSpec{version("bad", 2), leaving} {
		paused := &swarmv1.Service{
			Id: "db", Spec: next, PreviousSpec: previous.GetSpec(),
			UpdateStatus: &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED},
		}
		s := storetest.New(t)
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			r := &localvolume.Record{Name: "data", Owner: "db"}
			r.Place(localvolume.Node{ID: "a"}, true)
			return errors.Join(tx.Create(&swarmv1.Node{Id: "a"}), Put(tx, r), tx.Create(paused))
		})
		if err != nil {
			t.Fatal(err)
		}
		for of, want := range map[*swarmv1.Service]bool{previous: true, paused: false} {
			site := SiteOf(s.View(), localvolume.Settings{}, tasks.New(nil, of, 1, "", time.Now()))
			if site.Required != want {
				t.Errorf("a task of %v has the site %+v, want it required: %v", of.GetSpec(), site, want)
			}
		}
	}
}
