package engineproxy_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/access"
)

func TestCompose_ofAnotherProjectCannotWriteToTheVolumeOfAStack(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	s.initSwarm()
	status, answer := s.call("POST", "/services/create", `{"Name":"shop_db","Labels":{"com.docker.stack.namespace":"shop"},
		"TaskTemplate":{"ContainerSpec":{"Image":"db","Mounts":[{"Type":"volume","Source":"orders","Target":"/data"}]}}}`)
	if status != http.StatusCreated {
		t.Fatal(answer)
	}
	for mounts, want := range map[string]int{
		`"Binds":["orders:/data:rw"]`:                                                     http.StatusConflict,
		`"Binds":["orders:/data"]`:                                                        http.StatusConflict,
		`"Binds":["orders:/data:z,ro"]`:                                                   http.StatusOK,
		`"Binds":["dev_orders:/data"]`:                                                    http.StatusOK,
		`"Mounts":[{"Type":"volume","Source":"orders","Target":"/data"}]`:                 http.StatusConflict,
		`"Mounts":[{"Type":"volume","Source":"orders","Target":"/data","ReadOnly":true}]`: http.StatusOK,
	} {
		status, answer := s.call("POST", "/containers/create", `{"Labels":{"com.docker.compose.project":"dev"},"HostConfig":{`+mounts+`}}`)
		if status != want {
			t.Errorf("%s gets %d %s", mounts, status, answer)
		}
	}
}

func TestCompose_isRefusedOnlyForADeployedStack(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "[]") })
	s.initSwarm()
	status, answer := s.call("POST", "/services/create", `{"Name":"shop_db","Labels":{"com.docker.stack.namespace":"shop"},
		"Mode":{"Replicated":{"Replicas":0}},"TaskTemplate":{"ContainerSpec":{"Image":"db"}}}`)
	if status != http.StatusCreated {
		t.Fatal(answer)
	}
	create := func(kind, project string) *http.Request {
		body := `{"Name":"x","Labels":{"com.docker.compose.project":"` + project + `"}}`
		r := httptest.NewRequest("POST", "/v1.41/"+kind+"/create", strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		return r
	}
	list := func(agent, project, moreLabels string) *http.Request {
		filters := `{"label":["com.docker.compose.project=` + project + `"` + moreLabels + `]}`
		r := httptest.NewRequest("GET", "/v1.41/containers/json?filters="+url.QueryEscape(filters), nil)
		r.Header.Set("User-Agent", agent)
		return r
	}
	asDeployerOf := func(stack string) *http.Request {
		r := list("compose/v5.0.0", "shop", "")
		return r.WithContext(access.WithUser(r.Context(), &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{stack}}))
	}
	for name, c := range map[string]struct {
		request   *http.Request
		isRefused bool
	}{
		"a container":                 {create("containers", "shop"), true},
		"a network":                   {create("networks", "shop"), true},
		"a volume":                    {create("volumes", "shop"), true},
		"the list of Compose 5":       {list("compose/v5.0.0", "shop", ""), true},
		"the list of Compose 1":       {list("docker-compose/1.29.2 docker-py/5.0.3", "shop", ""), true},
		"the list of Compose 2":       {list("Docker-Client/unknown", "shop", `,"com.docker.compose.config-hash"`), true},
		"a user of the stack":         {asDeployerOf("shop"), true},
		"a user of another stack":     {asDeployerOf("blog"), false},
		"docker ps":                   {list("Docker-Client/28.0.0", "shop", ""), false},
		"a container of another name": {create("containers", "shop2"), false},
		"the list of another project": {list("compose/v5.0.0", "sho", ""), false},
	} {
		w := httptest.NewRecorder()
		s.f.ServeHTTP(w, c.request)
		isRefused := w.Code == http.StatusConflict && strings.Contains(w.Body.String(), "shop is a stack of this swarm")
		if isRefused != c.isRefused || !isRefused && w.Code != http.StatusOK {
			t.Errorf("%s gets %d %s", name, w.Code, w.Body)
		}
	}
}
