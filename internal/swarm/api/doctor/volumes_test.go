package doctor_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// withReader adds a service that runs on n5 with a volume policy, and the record of the volume that it reads.
func withReader(policy string, state localvolume.State, homeID string) func(*swarm) {
	return func(s *swarm) {
		mounts := []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data", Readonly: true}}
		spec := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Mounts: mounts}}}
		s.create(&swarmv1.Service{Id: "s", Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "web", Labels: map[string]string{"skep.volume-policy": policy}},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
			Task:        spec,
		}}, &swarmv1.Task{
			Id: "t", ServiceId: "s", Slot: 1, NodeId: "id5", Spec: spec, DesiredState: swarmv1.TaskState_RUNNING,
			Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
		})
		record := &localvolume.Record{Name: "data", State: state, Node: localvolume.Node{ID: homeID}}
		if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return volumes.Put(tx, record) }); err != nil {
			s.t.Fatal(err)
		}
	}
}

// withStandby is like withReader for a service with the label skep.standby. A writer has a standby that is an hour old.
func withStandby(onlyReads bool) func(*swarm) {
	return func(s *swarm) {
		withReader("wait", localvolume.Placed, "id5")(s)
		err := s.store.Update(s.t.Context(), func(tx *store.Tx) error {
			service := proto.CloneOf(tx.Services.Get("s"))
			service.Spec.Annotations.Labels["skep.standby"] = "5m"
			service.Spec.Task.GetContainer().Mounts[0].Readonly = onlyReads
			if err := tx.Update(service); err != nil || onlyReads {
				return err
			}
			return volumes.PutStandby(tx, &localvolume.Standby{
				ID: "a", Node: localvolume.Node{ID: "id4"}, Tokens: map[string]string{"data": "t"}, Time: time.Now().Add(-time.Hour),
			})
		})
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

// withVolumesApart adds a service without tasks that reads two volumes with different homes.
func withVolumesApart(s *swarm) {
	container := new(swarmv1.ContainerSpec)
	for name, home := range map[string]string{"a": "id4", "b": "id5"} {
		container.Mounts = append(container.Mounts, &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: name, Readonly: true})
		record := &localvolume.Record{Name: name, State: localvolume.Placed, Node: localvolume.Node{ID: home}}
		if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return volumes.Put(tx, record) }); err != nil {
			s.t.Fatal(err)
		}
	}
	s.create(&swarmv1.Service{Id: "s", Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "backup"},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
	}})
}

func TestExamine_checksTheDataOfRunningServices(t *testing.T) {
	notice := extension.JoinNotices(extension.OwnImageNotice(),
		extension.LeftDirectoryNotice([]string{"/srv"}, "n4"), extension.ImageVolumeNotice([]string{"/db"}))
	runScenarios(t, []scenario{
		{name: "at home", cause: withReader("wait", localvolume.Placed, "id5")},
		{name: "away", cause: withReader("wait", localvolume.Placed, "id4"), faults: []string{"volume: runs on n5, but"}},
		{name: "allowed to leave", cause: withReader("leave", localvolume.Placed, "id4")},
		{name: "removed", cause: withReader("wait", localvolume.Placed, "id9"), faults: []string{"volume: was removed"}},
		{name: "missing", cause: withReader("wait", localvolume.Missing, "id5"), faults: []string{"volume: vanished"}},
		{name: "ambiguous", cause: withReader("wait", localvolume.Ambiguous, ""), faults: []string{"volume: several"}},
		{name: "stale standby", cause: withStandby(false), faults: []string{"volume: the standby on n4 is stale"}},
		{name: "standby of nothing", cause: withStandby(true), faults: []string{"volume: web has no standby"}},
		{name: "apart", cause: withVolumesApart, faults: []string{"volume: a is on id4, and b is on id5"}},
		{name: "notices", cause: func(s *swarm) {
			s.addWeb(swarmv1.UpdateStatus_UNKNOWN, &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, Err: notice})
		}, notes: []string{"volume: files in /db end", "volume: left /srv behind on n4"}},
	})
}
