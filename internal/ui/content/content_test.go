package content_test

import (
	"encoding/json"
	"html/template"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/ui/content"
	"github.com/skep/skep/internal/ui/model"
)

type fixedFeed struct{ view *model.View }

func (f fixedFeed) View() *model.View        { return f.view }
func (f fixedFeed) Changed() <-chan struct{} { return nil }

// serveDocker has the same objects as secrets and as configs. Unlike a manager, it returns the data of secrets.
func serveDocker(w http.ResponseWriter, r *http.Request) {
	name := path.Base(r.URL.Path)
	data, found := map[string]string{"site": "<b>listen</b>\n", "blob": "\xff\x00"}[name]
	if !found {
		http.NotFound(w, r)
		return
	}
	a := swarm.Annotations{Name: name, Labels: map[string]string{"team": "web"}}
	_ = json.NewEncoder(w).Encode(swarm.Config{ID: "id1", Spec: swarm.ConfigSpec{Annotations: a, Data: []byte(data)}})
}

func TestPage(t *testing.T) {
	docker := httptest.NewServer(http.HandlerFunc(serveDocker))
	defer docker.Close()
	api, err := client.New(client.WithHost("tcp://"+docker.Listener.Addr().String()), client.WithAPIVersion("1.44"))
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	layout := func(w http.ResponseWriter, _ *http.Request, _ string, text template.HTML) {
		w.WriteHeader(http.StatusOK)
		_, _ = io.WriteString(w, string(text))
	}
	for name, c := range map[string]struct {
		path, server string
		user         *access.User
		readOnly     bool
		status       int
		has, lacks   []string
	}{
		"a config is text": {
			path: "/configs/site", server: "skep 1", status: 200, lacks: []string{"<b>", "/remove"},
			has: []string{"&lt;b&gt;listen", "team=web", `"/r/services/web1"`, `"/r/actions/config/id1/content"`},
		},
		"a secret has no content": {
			path: "/secrets/site", server: "skep 1", status: 200,
			has: []string{"not used", "/secret/id1/remove"}, lacks: []string{"listen"},
		},
		"binary data":          {path: "/configs/blob", status: 200, has: []string{"2 bytes", "It is not text."}},
		"Docker cannot change": {path: "/configs/site", server: "Docker 29", status: 200, lacks: []string{"/actions/"}},
		"read-only": {
			path: "/secrets/site", server: "skep 1", readOnly: true, status: 200, lacks: []string{"/actions/"},
		},
		"a viewer": {
			path: "/configs/site", user: &access.User{Role: access.Viewer}, status: 404, lacks: []string{"listen"},
		},
		"a missing one": {path: "/configs/gone", status: 404, has: []string{"Not found"}},
	} {
		view := &model.View{Kind: model.Swarm, Server: c.server, User: c.user}
		view.Services = []*model.Service{{ID: "web1", Name: "web", Configs: []string{"site"}}}
		w := httptest.NewRecorder()
		pages := content.New(fixedFeed{view}, api, c.readOnly, "/r", layout)
		pages.ServeHTTP(w, httptest.NewRequest("GET", c.path, nil))
		if w.Code != c.status {
			t.Errorf("%s: the status is %d, want %d", name, w.Code, c.status)
		}
		for want, texts := range map[bool][]string{true: c.has, false: c.lacks} {
			for _, text := range texts {
				if strings.Contains(w.Body.String(), text) != want {
					t.Errorf("%s: has %q is %t:\n%s", name, text, !want, w.Body)
				}
			}
		}
	}
}
