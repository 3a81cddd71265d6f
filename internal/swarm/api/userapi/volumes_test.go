package userapi_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestEvents_haveTheDataOfTheUsersVolumes(t *testing.T) {
	m := newManager(t)
	m.holdEvents = true
	got := m.stream(viewer(), "/events", "shop_last", func() {
		for _, name := range []string{"bank_data", "shop_data"} {
			r := &localvolume.Record{Name: name, State: localvolume.Placed, Node: localvolume.Node{ID: "2"}}
			err := errors.Join(
				m.node.Store.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, r) }),
				m.node.Store.Update(t.Context(), func(tx *store.Tx) error { return replacement.GiveUp(tx, name, time.Now()) }),
			)
			if err != nil {
				t.Fatal(err)
			}
		}
		m.create("services", service("shop_last"))
	})
	hasOnly(t, got, []string{"give-up", "shop_data"}, "bank")
}

func TestFiles_goOnlyToVolumesThatADeployerMayMount(t *testing.T) {
	m := newManager(t)
	m.volumes = []scope.Volume{{Name: "shop_disk", Options: map[string]string{"device": "/srv"}}}
	m.refused(deployer(), "PUT /skep/volumes/shop_src/files?stack=shop", "", 404, "") // allowed; nothing serves it here
	m.refused(deployer(), "PUT /skep/volumes/bank_src/files?stack=shop", "", 403, "bank_src")
	m.refused(deployer(), "PUT /skep/volumes/shop_src/files?stack=bank", "", 403, "stack")
	m.refused(deployer(), "PUT /skep/volumes/shop_disk/files?stack=shop", "", 403, "options")
	m.refused(viewer(), "PUT /skep/volumes/shop_src/files?stack=shop", "", 403, "deployer")
	m.refused(deployer(), "POST /skep/paths", "[]", 403, "admin")
}

func TestBackups_areOnlyOfVolumesThatADeployerMayMount(t *testing.T) {
	m := newManager(t)
	m.volumes = []scope.Volume{{Name: "shop_disk", Options: map[string]string{"device": "/srv"}}}
	err := m.node.Store.Update(t.Context(), func(tx *store.Tx) (err error) {
		for _, name := range []string{"shop_data", "shop_shared", "bank_data"} {
			err = errors.Join(err, records.Put(tx, &localvolume.Record{Name: name, State: localvolume.Placed, Token: "t"}))
		}
		tokens := map[string]string{"shop_shared": "t", "bank_data": "t"}
		return errors.Join(err, records.PutStandby(tx, &localvolume.Standby{ID: "s", Tokens: tokens, Time: time.Now()}))
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range []string{"POST /skep/volumes/%s/export", "PUT /skep/volumes/%s/import", "POST /skep/volumes/%s/failover"} {
		m.refused(deployer(), fmt.Sprintf(route, "shop_data"), "", 404, "") // allowed; nothing serves it here
		m.refused(viewer(), fmt.Sprintf(route, "shop_data"), "", 403, "deployer")
		for _, name := range []string{"bank_data", "shop_disk", "/srv/shop_data", "shop_data/../bank_data"} {
			m.refused(deployer(), fmt.Sprintf(route, name), "", 403, "")
		}
	}
	m.refused(deployer(), "POST /skep/volumes/shop_data/export?with=bank_data", "", 403, "bank_data")
	for name, status := range map[string]int{"shop_data": 404, "bank_data": 403, "/srv/shop_data": 403, "n2/bank_data": 403} {
		m.refused(deployer(), "POST /skep/volumes/"+name+".older-20270101-093502/export?node=n2", "", status, "")
	}
	m.refused(deployer(), "POST /skep/volumes/shop_shared/failover", "", 403, "outside your stacks")
	m.refused(deployer(), "PUT /skep/volumes/shop_data/import?with=bank_data", "", 403, "bank_data")
	m.refused(deployer(), "GET /skep/stacks/shop/volumes", "", 404, "") // allowed
	m.refused(deployer(), "GET /skep/stacks/bank/volumes", "", 403, "not one of your stacks")
}
