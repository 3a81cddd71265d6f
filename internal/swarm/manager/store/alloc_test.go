// make test-race compiles without inlining, and such code allocates more than a release does.

//go:build !race

package store_test

import (
	"fmt"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestStore_allocatesLittle(t *testing.T) {
	s := store.New()
	s.Lead(instant{}, 0)
	update(t, s, func(tx *store.Tx) error {
		for i := range 1000 {
			if err := tx.Create(&swarmv1.Task{Id: fmt.Sprint(i), ServiceId: "web", NodeId: fmt.Sprint("node", i%10)}); err != nil {
				return err
			}
		}
		return nil
	})
	for _, c := range []struct {
		name string
		most float64
		do   func()
	}{
		{"get", 0, func() { s.View().Tasks.Get("500") }},
		{"read all", 0, func() {
			for range s.View().Tasks.All() {
			}
		}},
		{"read those of a node", 0, func() {
			for range s.View().Tasks.ByNode("node5") {
			}
		}},
		{"a transaction that changes one object", 40, func() {
			update(t, s, func(tx *store.Tx) error {
				task := store.Copy(tx.Tasks.Get("500"))
				task.DesiredState++
				return tx.Update(task)
			})
		}},
	} {
		if got := testing.AllocsPerRun(100, c.do); got > c.most {
			t.Errorf("%s: %v allocations, want %v at most", c.name, got, c.most)
		}
	}
}
