package userapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/history"
)

const (
	deploys   = "/skep/stacks/shop/deploys"
	succeeded = `{"Outcome":"ok","Services":{"shop_web":[]}}`
)

// deploy records a deploy that ends with a body.
func (m *manager) deploy(u *access.User, end string) {
	m.t.Helper()
	var begun history.Deploy
	if err := json.Unmarshal([]byte(m.must(u, "POST "+deploys, "{}")), &begun); err != nil {
		m.t.Fatal(err)
	}
	m.must(u, fmt.Sprint("POST ", deploys, "/", begun.Number), end)
}

func (m *manager) history() (h history.History) {
	m.t.Helper()
	if err := json.Unmarshal([]byte(m.must(viewer(), "GET "+deploys, "")), &h); err != nil {
		m.t.Fatal(err)
	}
	return h
}

func TestHistory_isOnlyForTheUsersOfItsStack(t *testing.T) {
	m := newManager(t)
	m.create("services", service("shop_web", `"Env":["PASSWORD=hunter2"]`))
	m.deploy(deployer(), succeeded)
	m.must(deployer(), "POST "+deploys, "{}")
	other := &access.User{Name: "bob", Role: access.Deployer, Stacks: []string{"bank"}}
	for _, request := range []string{"POST " + deploys, "GET " + deploys + "/1", "POST " + deploys + "/2"} {
		m.refused(other, request, succeeded, 403, "may not use the stack shop")
		m.refused(viewer(), request, succeeded, 403, "needs the role deployer")
	}
	m.refused(other, "GET "+deploys, "", 403, "may not use the stack shop")
	m.refused(access.ReadingTask(), "GET "+deploys, "", 403, "only reads")
	m.refused(other, "POST /services/create?imageOfDeploy=1", service("shop_web"), 403, "")
	m.refused(other, "POST /services/create?imageOfDeploy=1", service("bank_web"), 404, "stack bank has no deploy 1")

	if seen := m.must(viewer(), "GET "+deploys, ""); strings.Contains(seen, "Spec") {
		t.Errorf("a viewer gets %s", seen)
	}
	if release := m.must(deployer(), "GET "+deploys+"/1", ""); !strings.Contains(release, "hunter2") {
		t.Errorf("a deployer gets %s", release)
	}
}

func TestHistory_takesNoNumberUserOrOutcomeFromTheBeginning(t *testing.T) {
	m := newManager(t)
	m.create("services", service("shop_web"))
	m.create("services", service("bank_db"))
	m.must(deployer(), "POST "+deploys, `{"Number":9,"User":"root","Outcome":"ok","Time":"2001-01-01T00:00:00Z"}`)
	if d := m.history().Deploys[0]; d.Number != 1 || d.User != "ci" || d.Outcome != history.Unfinished || d.Time.Year() == 2001 {
		t.Errorf("got %+v", d)
	}
	end, colleague := "POST "+deploys+"/1", deployer()
	colleague.Name = "bob"
	m.refused(colleague, end, succeeded, 403, "only the user that has begun")
	m.refused(deployer(), end, `{"Outcome":"fine"}`, 400, "invalid outcome")
	m.refused(deployer(), end, `{"Outcome":"ok","Services":{"bank_db":[]}}`, 400, "has no service bank_db")
	m.must(deployer(), end, succeeded)
	m.refused(deployer(), end, `{"Outcome":"failed"}`, 409, "has ended already")
	huge := `{"Changes":[{"Service":"` + strings.Repeat("x", 300<<10) + `"}]}`
	m.refused(deployer(), "POST "+deploys, huge, 400, "at most")
}

func TestHistory_hasOnlyTheNamedServicesAndNoLogin(t *testing.T) {
	m := newManager(t)
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/services/create", strings.NewReader(service("shop_web")))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("X-Registry-Auth", "login")
	m.proxy.ServeHTTP(httptest.NewRecorder(), r)
	m.create("services", service("shop_temporary"))
	m.deploy(nil, succeeded)
	kept := history.Containers(m.node.Store.View().Resources.ByKind(history.Kind))
	if len(kept) != 1 || kept[0].GetPullOptions() == nil || kept[0].GetPullOptions().GetRegistryAuth() != "" {
		t.Errorf("got %v", kept)
	}
}

func TestHistory_keepsTheLastGoodDeployAndEndsWithTheStack(t *testing.T) {
	m := newManager(t)
	m.create("services", service("shop_web"))
	m.create("services", service("shop_db"))
	m.deploy(deployer(), succeeded)
	for range 6 {
		m.deploy(deployer(), `{"Outcome":"failed"}`)
	}
	m.must(deployer(), "DELETE /services/shop_web", "")
	var numbers []int
	for _, d := range m.history().Deploys {
		numbers = append(numbers, d.Number)
	}
	if want := []int{7, 6, 5, 4, 3, 1}; !slices.Equal(numbers, want) {
		t.Errorf("got %v, want %v", numbers, want)
	}
	m.must(deployer(), "DELETE /services/shop_db", "")
	m.deploy(deployer(), `{"Outcome":"failed"}`) // it creates no service
	if h := m.history(); len(h.Deploys) > 0 {
		t.Errorf("without services: %+v", h)
	}
}

func TestHistory_endsWithTheLastService(t *testing.T) {
	m := newManager(t)
	m.create("services", service("shop_web"))
	m.deploy(deployer(), succeeded)
	m.deploy(deployer(), succeeded)
	m.must(deployer(), "DELETE /services/shop_web", "")
	if h := m.history(); len(h.Deploys) > 0 {
		t.Errorf("got %+v", h)
	}
}

func TestHistory_bringsBackNothingThatTheRoleForbids(t *testing.T) {
	m := newManager(t)
	m.create("services", service("shop_web", bindMount))
	m.deploy(nil, succeeded)
	m.must(nil, m.update("services", "shop_web"), service("shop_web"))
	update := m.update("services", "shop_web") + "&imageOfDeploy=1"
	m.refused(deployer(), update, service("shop_web", bindMount), 403, "")
	m.refused(deployer(), update, strings.Replace(service("shop_web"), "busybox", "other", 1), 400, "with the image other")
	m.must(deployer(), update, service("shop_web"))
}
