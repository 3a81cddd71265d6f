package swarmapi_test

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// openForUsers returns the API server of a manager with both listeners for users.
func openForUsers(t *testing.T) *harness {
	t.Helper()
	d := openWithSwarm(t)
	local := d.node.Local()
	local.NodeAddr, local.UserListen, local.UserSocket = "10.0.0.1", ":2376", "/run/users.sock"
	d.node.Set(local, nil)
	return d
}

func (d *harness) registry() *users.Registry {
	d.t.Helper()
	registry, err := users.Decode(d.node.Store.View().Resources.ByName(users.ResourceName))
	if err != nil {
		d.t.Fatal(err)
	}
	return registry
}

func TestUsers_showNeitherInWatchesNorWithTheKeyOfTheCA(t *testing.T) {
	d := openForUsers(t)
	watch := d.Do(t.Context(), http.MethodGet, wire.WatchPath, http.NoBody)
	defer watch.Body.Close()

	req := users.AddRequest{User: access.User{Name: "somebody", Role: access.Viewer}}
	_, req.CertificateRequest, _ = users.NewKey()
	body, _ := json.Marshal(req)
	first := ask[json.RawMessage](d, "POST", users.Path+"/somebody/certificate", string(body), http.StatusOK)
	if len(d.registry().Users) > 0 {
		t.Error("the first request has stored the user")
	}
	var issued users.Issued
	_ = json.Unmarshal(first, &issued)
	req.Certificate = issued.Certificate
	body, _ = json.Marshal(req)
	second := ask[json.RawMessage](d, "POST", users.Path, string(body), http.StatusCreated)
	list := ask[json.RawMessage](d, "GET", users.Path, "", http.StatusOK)
	key := base64.StdEncoding.EncodeToString(d.registry().CA.Key)
	if all := string(first) + string(second) + string(list); strings.Contains(all, key) {
		t.Errorf("a response has the key: %s", all)
	}

	ask[any](d, "POST", "/configs/create", `{"Name":"last","Data":"eA=="}`, http.StatusCreated)
	for lines := bufio.NewScanner(watch.Body); lines.Scan() && !strings.Contains(lines.Text(), `"last"`); {
		if strings.Contains(lines.Text(), "somebody") || strings.Contains(lines.Text(), "skep.users") {
			t.Errorf("the watch has %s", lines.Text())
		}
	}
}

func TestAddUser_refusesWithAReason(t *testing.T) {
	d := openForUsers(t)
	ask[any](d, "POST", users.Path, `{"Name":"ana","Role":"viewer","Stacks":["blog"],"Account":"1000"}`, 201)
	ask[any](d, "POST", "/configs/create",
		`{"Name":"shop_eu_x","Data":"eA==","Labels":{"com.docker.stack.namespace":"shop_eu"}}`, 201)
	for fields, why := range map[string]string{
		`"Name":"ana","Account":"1001"`:         "exists already",
		`"Account":"1000"`:                      "is the user ana",
		`"Account":"0"`:                         "root is an admin",
		`"Account":"root"`:                      "root is an admin",
		`"Account":"4294968297"`:                "UID from 1",
		`"Account":"no-such-account"`:           "give its UID",
		`"Account":"1001","Role":"reader"`:      "invalid role",
		`"Account":"1001","Stacks":["shop"]`:    "beside the stack shop_eu",
		`"Account":"1001","Stacks":["blog_x"]`:  "beside the stack blog",
		`"Account":"1001","Lifetime":-1`:        "must expire",
		`"Account":"1001","Certificate":"eA=="`: "no certificate",
		`"Replace":true`:                        "needs an account, or a certificate",
		`"Address":"*.test:2376"`:               "invalid address",
		`"Address":"m1"`:                        "invalid address",
	} {
		status, text := d.Call("POST", users.Path, strings.NewReader(`{"Name":"bob","Role":"viewer",`+fields+`}`))
		if status/100 != 4 || !strings.Contains(text, why) {
			t.Errorf("%s: got %d %s", fields, status, text)
		}
	}
	if all := d.registry().Users; len(all) != 1 {
		t.Errorf("the users are %+v", all)
	}
	d.Want("DELETE", users.Path+"/bob", nil, http.StatusNotFound, message("user bob not found"))
}

func TestAddUser_namesTheMissingListener(t *testing.T) {
	d := openWithSwarm(t)
	const body = `{"Name":"ana","Role":"viewer","Account":"1000"}`
	for path, flag := range map[string]string{"": "--user-socket", "/ana/certificate": "--user-listen"} {
		refusal := ask[map[string]string](d, "POST", users.Path+path, body, http.StatusConflict)
		if !strings.Contains(refusal["message"], flag) {
			t.Errorf("got %v, want %s", refusal, flag)
		}
	}
}

func TestAddUser_losesNoConcurrentChange(t *testing.T) {
	d := openForUsers(t)
	const count = 5
	var requests sync.WaitGroup
	for i := range count {
		requests.Go(func() {
			body := fmt.Sprintf(`{"Name":"u%d","Role":"viewer","Account":"100%[1]d"}`, i)
			if status, text := d.Call("POST", users.Path, strings.NewReader(body)); status != http.StatusCreated {
				t.Errorf("got %d %s", status, text)
			}
		})
	}
	requests.Wait()
	if all := d.registry().Users; len(all) != count {
		t.Errorf("the users are %+v", all)
	}
}
