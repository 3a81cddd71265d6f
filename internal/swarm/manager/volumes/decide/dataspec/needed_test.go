package dataspec_test

import (
	"errors"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/dataspec"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestIsNeeded(t *testing.T) {
	db := stoppedService("db", "data", "pg16{{.Task.Slot}}", "{{.Service.Name}}.log", "tmp-{{.Task.ID}}", "{{")
	db.PreviousSpec = stoppedService("db", "former").GetSpec()
	agent := stoppedService("agent", "cache", "{{.Node.Hostname}}", "slot-{{.Task.Slot}}")
	agent.Spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
	a, b := localvolume.Node{ID: "a"}, localvolume.Node{ID: "b"}
	older := []localvolume.Copy{{Node: a, Origin: localvolume.Moved}}
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		return errors.Join(
			tx.Create(&swarmv1.Node{Id: "a", Description: &swarmv1.NodeDescription{Hostname: "n1"}}),
			tx.Create(db), tx.Create(agent),
			records.Put(tx, &localvolume.Record{Name: "data", State: localvolume.Placed, Node: b, Copies: older}),
			records.Put(tx, &localvolume.Record{Name: "orphan", State: localvolume.Placed, Node: a}),
			records.Put(tx, &localvolume.Record{Name: "restored", Node: a, Unverified: true}),
			records.Put(tx, &localvolume.Record{Name: "moving", Node: a, Move: &localvolume.Move{To: b}}),
		)
	})
	if err != nil {
		t.Fatal(err)
	}
	for want, names := range map[bool]string{
		true:  "data data.skep-0123456789ab pg1612 db.log former cache n1 slot-a moving restored",
		false: "orphan data2 pg16 pg16x db-log tmp-abc n2 slot-b",
	} {
		for name := range strings.FieldsSeq(names) {
			if got := dataspec.IsNeeded(s.View(), "a", name); got != want {
				t.Errorf("%s is needed: %t, want %t", name, got, want)
			}
		}
	}
}

func stoppedService(name string, sources ...string) *swarmv1.Service {
	c := new(swarmv1.ContainerSpec)
	for _, source := range sources {
		c.Mounts = append(c.Mounts, &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: source})
	}
	return &swarmv1.Service{Id: name, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: c}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{}},
	}}
}
