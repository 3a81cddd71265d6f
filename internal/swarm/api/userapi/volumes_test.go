package userapi_test

import (
	"errors"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestEvents_haveTheDataOfTheUsersVolumes(t *testing.T) {
	m := newManager(t)
	m.holdEvents = true
	got := m.stream(viewer(), "/events", "shop_last", func() {
		for _, name := range []string{"bank_data", "shop_data"} {
			r := &localvolume.Record{Name: name, State: localvolume.Placed, Node: localvolume.Node{ID: "2"}}
			err := errors.Join(
				m.node.Store.Update(t.Context(), func(tx *store.Tx) error { return volumes.Put(tx, r) }),
				m.node.Store.Update(t.Context(), func(tx *store.Tx) error { return volumes.GiveUp(tx, name, time.Now()) }),
			)
			if err != nil {
				t.Fatal(err)
			}
		}
		m.create("services", service("shop_last"))
	})
	hasOnly(t, got, []string{"give-up", "shop_data"}, "bank")
}
