package volumes_test

import (
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// The service db has no replicas. It mounts data, and a volume for each slot. The machine of a has joined again as z.
func TestNeeded(t *testing.T) {
	a, b := localvolume.Node{ID: "a"}, localvolume.Node{ID: "b"}
	placed := func(name string, origin localvolume.CopyOrigin) localvolume.Record {
		copies := []localvolume.Copy{{Node: b, Origin: origin}}
		return localvolume.Record{Name: name, State: localvolume.Placed, Node: a, Copies: copies}
	}
	moving := placed("unused", localvolume.Moved)
	moving.Move = &localvolume.Move{To: b}
	rival, unverified := placed("data", localvolume.Moved), placed("data", localvolume.Moved)
	rival.Copies[0].Rival, unverified.Unverified = true, true
	for name, c := range map[string]struct {
		record localvolume.Record
		on     string
	}{
		"left by a move":    {placed("data", localvolume.Moved), "a c z"},
		"of a removed slot": {placed("pg1612", localvolume.Moved), "a c z"},
		"without a service": {placed("unused2", localvolume.Abandoned), ""},
		"given up":          {placed("data", localvolume.Abandoned), "a b c z"},
		"rival":             {rival, "a b c z"},
		"unverified":        {unverified, "a b c z"},
		"moving":            {moving, "a b c z"},
		"ambiguous":         {localvolume.Record{Name: "data", State: localvolume.Ambiguous}, "a b c z"},
		"missing":           {localvolume.Record{Name: "data", State: localvolume.Missing, Node: a}, "a b c z"},
	} {
		t.Run(name, func(t *testing.T) {
			s := storetest.New(t)
			err := s.Update(t.Context(), func(tx *store.Tx) error {
				for id, hostname := range map[string]string{"a": "n1", "b": "n2", "c": "n3", "z": "n1"} {
					n := &swarmv1.Node{Id: id, Description: &swarmv1.NodeDescription{Hostname: hostname}}
					if err := tx.Create(n); err != nil {
						return err
					}
				}
				if err := tx.Create(stoppedService("db", "data", "pg16{{.Task.Slot}}")); err != nil {
					return err
				}
				return volumes.Put(tx, &c.record)
			})
			if err != nil {
				t.Fatal(err)
			}
			var on []string
			for _, id := range []string{"a", "b", "c", "z"} {
				if len(volumes.Needed(s.View(), id)) > 0 {
					on = append(on, id)
				}
			}
			if got := strings.Join(on, " "); got != c.on {
				t.Errorf("needed on %q, want %q", got, c.on)
			}
		})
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
