package tasksite

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestSiteOf_prefersAWrittenVolumeOnANodeThatTheTaskMayUse(t *testing.T) {
	for constraint, want := range map[string]string{"node.id!=c": "b", "node.id!=b": "a"} {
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
				if err := records.Put(tx, r); err != nil {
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
