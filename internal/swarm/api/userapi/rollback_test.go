package userapi_test

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// failAfter creates shop_web with a task, and lets an admin's update of it fail.
func (m *manager) failAfter(first, second string) {
	m.t.Helper()
	m.create("services", first)
	m.run("shop_web")
	m.must(nil, m.update("services", "shop_web"), second)
	err := m.node.Store.Update(m.t.Context(), func(tx *store.Tx) error {
		s := store.Copy(tx.Services.ByName("shop_web"))
		s.FailedVersion = s.GetSpecVersion()
		s.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_COMPLETED}
		return tx.Update(s)
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestPreviousSpec_outlivesADeployersChangeOnlyIfTheRoleAllowsIt(t *testing.T) {
	const volumeMount = `"Mounts":[{"Type":"volume","Source":"shop_data","Target":"/data"}]`
	for _, change := range []string{"update", "same spec", "secrets", "configs"} {
		for mount, wantKept := range map[string]bool{bindMount: false, volumeMount: true} {
			m, file := newManager(t), object("shop_file", `"Data":"YQ=="`)
			uses := fmt.Sprintf(`"Secrets":[{"SecretID":%q,"SecretName":"shop_file","File":{"Name":"s"}}],`+
				`"Configs":[{"ConfigID":%q,"ConfigName":"shop_file","File":{"Name":"c"}}]`,
				m.create("secrets", file), m.create("configs", file))
			m.failAfter(service("shop_web", uses, mount), service("shop_web", uses))
			switch change {
			case "update":
				m.must(deployer(), m.update("services", "shop_web"), service("shop_web", uses, `"Env":["A=b"]`))
			case "same spec":
				m.must(deployer(), m.update("services", "shop_web"), service("shop_web", uses))
			default:
				m.must(deployer(), m.update(change, "shop_file"), object("shop_file", `"Data":"Yg=="`))
			}
			if kept := strings.Contains(m.must(nil, "GET /services/shop_web", ""), "Mounts"); kept != wantKept {
				t.Errorf("%s: the previous spec with %s is kept: %t", change, mount, kept)
			}
		}
	}
}

func TestUpdate_ofAFailedVersionCannotAskForARollbackToAForbiddenOne(t *testing.T) {
	m := newManager(t)
	m.failAfter(service("shop_web", bindMount), service("shop_web"))
	spec := object("shop_web", `"UpdateConfig":{"FailureAction":"rollback"},"TaskTemplate":{"ContainerSpec":{"Image":"a"}}`)
	m.refused(deployer(), m.update("services", "shop_web"), spec, 403, "--update-failure-action pause")
}

func TestContent_cannotChangeIfAPowerfulServiceWasRolledBackToItsFormerData(t *testing.T) {
	for _, kind := range []string{"Secret", "Config"} {
		m, path := newManager(t), strings.ToLower(kind)+"s"
		id := m.create(path, object("shop_file", `"Data":"YQ=="`))
		uses := fmt.Sprintf(`"%[1]ss":[{"%[1]sID":%q,"%[1]sName":"shop_file","File":{"Name":"f"}}]`, kind, id)
		m.create("services", service("shop_web", uses, bindMount))
		m.must(nil, m.update(path, id), object("shop_file", `"Data":"Yg=="`))
		m.must(nil, m.update("services", "shop_web"), service("shop_web"))
		m.must(nil, m.update("services", "shop_web")+"&rollback=previous", "{}")
		m.refused(deployer(), m.update(path, id), object("shop_file", `"Data":"Yw=="`), 403, "only an admin")
	}
}
