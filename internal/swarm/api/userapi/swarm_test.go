package userapi_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
)

// twoStacks creates one object of each kind in the stacks shop and bank, and returns the IDs of bank's by kind.
func (m *manager) twoStacks() map[string]string {
	ids := map[string]string{}
	for _, stack := range []string{"shop", "bank"} {
		ids["services"] = m.create("services", service(stack+"_web", `"Env":["KEY=password"]`))
		ids["secrets"] = m.create("secrets", object(stack+"_key", `"Data":"YQ=="`))
		ids["configs"] = m.create("configs", object(stack+"_file", `"Data":"YQ=="`))
		ids["networks"] = m.create("networks", object(stack+"_net", `"Driver":"overlay"`))
		ids["tasks"] = m.run(stack + "_web").GetId()
	}
	return ids
}

func TestSwarm_foreignObjectsDoNotExist(t *testing.T) {
	m := newManager(t)
	for kind, id := range m.twoStacks() {
		hasOnly(t, m.must(deployer(), "GET /"+kind, ""), []string{"Created"}, "bank", id)
		for _, ref := range []string{id, id[:8]} {
			m.refused(deployer(), "GET /"+kind+"/"+ref, "", 404, "not found")
			if kind != "tasks" {
				m.refused(deployer(), "DELETE /"+kind+"/"+ref, "", 404, "not found")
			}
		}
	}
	m.refused(deployer(), m.update("services", "bank_web"), service("bank_web"), 404, "not found")
	m.refused(deployer(), m.update("configs", "bank_file"), object("bank_file", `"Data":"Yg=="`), 404, "not found")
	m.refused(deployer(), "POST /secrets/bank_key/compare", `{"Data":"YQ=="}`, 404, "not found")
	for _, suffix := range []string{"/run", "/start"} {
		m.refused(deployer(), "POST /services/bank_web"+suffix, "{}", 404, "service bank_web not found")
		m.refused(viewer(), "POST /services/shop_web"+suffix, "{}", 403, "needs the role deployer")
	}
	m.refused(viewer(), "GET /services/bank_web/logs?stdout=1", "", 404, "not found")
	m.refused(viewer(), "GET /skep/logs?stack=bank", "", 404, "no such stack")
	m.refused(deployer(), "GET /skep/logs?service=bank_web", "", 404, "no such stack")
	m.refused(access.ReadingTask(), "GET /skep/logs?stack=shop", "", 403, "skep.socket=read")
	m.refused(viewer(), `GET /tasks?filters={"service":["bank_web"]}`, "", 404, "not found")
}

func TestSwarm_onlyDeployersSeeEnvironments(t *testing.T) {
	m := newManager(t)
	m.twoStacks()
	for _, request := range []string{"GET /services", "GET /services/shop_web?insertDefaults=true", "GET /tasks"} {
		hasOnly(t, m.must(deployer(), request, ""), []string{"password"})
		hasOnly(t, m.must(viewer(), request, ""), []string{"busybox"}, "password")
		hasOnly(t, m.must(access.ReadingTask(), request, ""), []string{"busybox"}, "password")
	}
}

// stream returns the lines of a stream up to the first with the text last. It calls during when the stream is open.
func (m *manager) stream(u *access.User, path, last string, during func()) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.proxy.ServeHTTP(w, r.WithContext(access.WithUser(r.Context(), u)))
	}))
	defer server.Close()
	r, err := http.NewRequestWithContext(m.t.Context(), http.MethodGet, server.URL+path, http.NoBody)
	if err != nil {
		m.t.Fatal(err)
	}
	resp, err := server.Client().Do(r)
	if err != nil {
		m.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	during()
	var all []string
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if all = append(all, lines.Text()); strings.Contains(lines.Text(), last) {
			break
		}
	}
	return strings.Join(all, "\n")
}

func TestStreams_haveOnlyTheUsersObjects(t *testing.T) {
	for _, path := range []string{"/skep/watch", "/events"} {
		for _, u := range []*access.User{viewer(), deployer()} {
			m := newManager(t)
			m.holdEvents = true
			m.create("services", service("bank_before"))
			got := m.stream(u, path, "shop_last", func() {
				m.twoStacks()
				m.create("services", service("shop_last"))
			})
			hasOnly(t, got, []string{"shop_web", "shop_net", "shop_last"}, "bank")
			if seen := strings.Contains(got, "shop_key"); seen != (u.Role == access.Deployer) {
				t.Errorf("%s, %s: the secret shows: %v", u.Role, path, seen)
			}
		}
	}
}

func TestService_isJudgedAtCreateUpdateAndRollback(t *testing.T) {
	m := newManager(t)
	m.refused(deployer(), "POST /services/create", service("shop_web", bindMount), 403, "deployer")
	m.create("services", service("shop_web", bindMount))
	for _, request := range []string{m.update("services", "shop_web"), "DELETE /services/shop_web"} {
		m.refused(deployer(), request, service("shop_web"), 403, "only an admin can change")
		m.refused(deployer(), request, service("shop_web", bindMount), 403, "only an admin can change") // as in a scale
	}
	m.must(nil, m.update("services", "shop_web"), service("shop_web"))
	m.refused(deployer(), m.update("services", "shop_web")+"&rollback=previous", "{}", 403, "previous version")
	m.refused(deployer(), m.update("services", "shop_web"), service("shop_web", bindMount), 403, "deployer")
	m.refused(deployer(), "POST /services/shop_web/update?version=999", service("shop_web"), 500, "out of sequence")
	m.must(deployer(), m.update("services", "shop_web"), service("shop_web", `"Env":["A=b"]`))
	m.must(deployer(), m.update("services", "shop_web")+"&rollback=previous", "{}")
	m.must(deployer(), "DELETE /services/shop_web", "")
}

func TestService_joinsOnlyOwnAndSharedNetworks(t *testing.T) {
	m := newManager(t)
	bank := m.twoStacks()["networks"]
	m.create("networks", `{"Name":"proxy","Driver":"overlay"}`)
	on := func(network string) string {
		return object("shop_api", `"TaskTemplate":{"ContainerSpec":{"Image":"a"},"Networks":[{"Target":"`+network+`"}]}`)
	}
	for _, network := range []string{"bank_net", "BANK_net", bank, bank[:8], "host"} {
		m.refused(deployer(), "POST /services/create", on(network), 403, "deployer")
	}
	m.must(deployer(), "POST /services/create", on("proxy"))
	m.must(deployer(), m.update("services", "shop_api"), on("shop_net"))
	m.refused(deployer(), "DELETE /networks/proxy", "", 403, "not part of the user's stacks")
	m.refused(deployer(), "POST /networks/create", object("shop_lan", `"Driver":""`), 403, "overlay")
	m.must(deployer(), "POST /networks/create", object("shop_lan", `"Driver":"overlay"`))
	m.must(deployer(), "DELETE /networks/shop_lan", "")
}

func TestService_cannotMountAVolumeThatLeadsElsewhere(t *testing.T) {
	m := newManager(t)
	m.volumes = []scope.Volume{{Name: "shop_root", Driver: "local", Options: map[string]string{"device": "/"}}}
	m.create("services", service("bank_nfs",
		`"Mounts":[{"Type":"volume","Source":"shop_nfs","Target":"/a","VolumeOptions":{"DriverConfig":{"Name":"nfs"}}}]`))
	mounting := func(volume string) string {
		return service("shop_db", fmt.Sprintf(`"Mounts":[{"Type":"volume","Source":%q,"Target":"/a"}]`, volume))
	}
	for _, volume := range []string{"shop_root", "shop_nfs", `shop_{{"root"}}`, "bank_data"} {
		m.refused(deployer(), "POST /services/create", mounting(volume), 403, "deployer")
	}
	m.must(deployer(), "POST /services/create", mounting("shop_data"))
}

func TestContent_ofAPowerfulServiceCannotChange(t *testing.T) {
	for _, kind := range []string{"Secret", "Config"} {
		m, path := newManager(t), strings.ToLower(kind)+"s"
		id := m.create(path, object("shop_file", `"Data":"YQ=="`))
		uses := fmt.Sprintf(`"%[1]ss":[{"%[1]sID":%q,"%[1]sName":"shop_file","File":{"Name":"f"}}]`, kind, id)
		m.create("services", service("shop_web", uses))
		m.must(deployer(), m.update(path, id), object("shop_file", `"Data":"Yg=="`))
		// The previous spec has the former content now, which has no label of a stack.
		m.must(deployer(), m.update("services", "shop_web")+"&rollback=previous", "{}")

		m.create("services", service("shop_agent", uses, bindMount))
		m.must(deployer(), m.update(path, id), object("shop_file", `"Data":"Yg=="`)) // as in each deployment
		m.refused(deployer(), m.update(path, id), object("shop_file", `"Data":"Yw=="`), 403, "only an admin")
		m.must(nil, m.update("services", "shop_agent"), service("shop_agent"))
		m.refused(deployer(), m.update(path, id), object("shop_file", `"Data":"Yw=="`), 403, "after a rollback")
		m.refused(deployer(), "DELETE /"+path+"/"+id, "", 403, "after a rollback")
	}
}

func TestService_keepsItsLoginOnlyForTheSameRegistry(t *testing.T) {
	m := newManager(t)
	with := func(image string) string {
		return object("shop_web", `"TaskTemplate":{"ContainerSpec":{"Image":"`+image+`"}}`)
	}
	r := httptest.NewRequest(http.MethodPost, "/services/create", strings.NewReader(with("a.example/web:1")))
	r.Header = http.Header{"Content-Type": {"application/json"}, "X-Registry-Auth": {"login"}}
	m.proxy.ServeHTTP(httptest.NewRecorder(), r)
	for _, step := range [][2]string{{"a.example/web:2", "login"}, {"b.example/web:2", ""}} {
		m.must(deployer(), m.update("services", "shop_web"), with(step[0]))
		stored := m.node.Store.View().Services.ByName("shop_web").GetSpec().GetTask().GetContainer()
		if got := stored.GetPullOptions().GetRegistryAuth(); got != step[1] {
			t.Errorf("%s: got the login %q, want %q", step[0], got, step[1])
		}
	}
}

func TestService_staysTheDeployersWhenAnotherStackTakesTheNameThatItWaitsFor(t *testing.T) {
	m := newManager(t)
	waiting := func(name string) string {
		return strings.Replace(service(name), `"Labels":{`, `"Labels":{"skep.after":"bank_db",`, 1)
	}
	m.must(deployer(), "POST /services/create", waiting("shop_web"))
	m.must(deployer(), "POST /services/create", waiting("shop_api"))
	m.run("shop_web")
	m.create("services", service("bank_db"))

	m.answers["/containers/id-shop_web/exec"] = `{"Id":"own"}`
	m.must(deployer(), "POST /containers/shop_web/exec", "{}")
	m.refused(deployer(), m.update("services", "shop_web"), waiting("shop_web"), 403, "skep.after")
	m.must(deployer(), m.update("services", "shop_web"), service("shop_web"))
	m.refused(deployer(), m.update("services", "shop_web")+"&rollback=previous", "{}", 403, "skep.after")
	m.must(deployer(), "DELETE /services/shop_api", "")
}
