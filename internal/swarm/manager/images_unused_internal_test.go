package manager

import (
	"context"
	"errors"
	"strings"
	"testing"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/history"
)

func TestIsUnused_considersCurrentAndPreviousVersionsAndHistories(t *testing.T) {
	sum := func(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }
	spec := func(service, image string, resolved *swarmv1.ResolvedImage) *swarmv1.ServiceSpec {
		c := &swarmv1.ContainerSpec{Image: image, PullOptions: &swarmv1.ContainerSpec_PullOptions{Resolved: resolved}}
		return &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: service},
			Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: c}},
		}
	}
	resolved := &swarmv1.ResolvedImage{Name: "r.test/app:2", Digest: sum("1"), Ids: []string{sum("2")}}
	recorded := history.Spec{ServiceSpec: spec("gone", "old:1", &swarmv1.ResolvedImage{Name: "old:1", Ids: []string{sum("6")}})}
	payload, err := (&history.Record{Services: []history.StoredService{{Spec: recorded}}}).Payload()
	if err != nil {
		t.Fatal(err)
	}
	s := storetest.New(t)
	err = s.Update(t.Context(), func(tx *store.Tx) error {
		return errors.Join(
			tx.Create(&swarmv1.Extension{Id: "e", Annotations: &swarmv1.Annotations{Name: history.Kind}}),
			tx.Create(&swarmv1.Resource{Id: "r", Annotations: history.Annotations("shop", 1), Kind: history.Kind, Payload: payload}),
			tx.Create(&swarmv1.Service{
				Id: "a", Spec: spec("a", "docker.io/library/web", nil), PreviousSpec: spec("a", resolved.Name, resolved),
			}),
			tx.Create(&swarmv1.Service{Id: "b", Spec: spec("b", "db@"+sum("3"), nil)}),
			tx.Create(&swarmv1.Service{Id: "c", Spec: spec("c", "444444444444", nil)}),
		)
	})
	if err != nil {
		t.Fatal(err)
	}
	i := &images{store: s, catchUp: context.Context.Err}
	for ref, unused := range map[string]bool{
		"web:latest": false, "r.test/app:2": false, "mirror/app@" + sum("1"): false, sum("2"): false,
		"db@" + sum("3"): false, sum("4"): false, sum("6"): false,
		"web:1": true, "r.test/app:1": true, "db:latest": true, "db@" + sum("5"): true,
	} {
		got, err := i.IsUnused(t.Context(), &skepv1.IsUnusedRequest{References: []string{sum("9"), ref}})
		if err != nil || got.GetUnused() != unused {
			t.Errorf("%s: got %v, %v", ref, got, err)
		}
	}
	for _, n := range []int{0, maxImageReferences + 1} {
		if _, err := i.IsUnused(t.Context(), &skepv1.IsUnusedRequest{References: make([]string, n)}); err == nil {
			t.Errorf("accepted %d references", n)
		}
	}
}
